// What a 32-bit program of a wide job preloads, so that its loader does not complain.
typedef int Nothing;
