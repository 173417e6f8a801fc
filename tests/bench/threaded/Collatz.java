// A parallel stream for each block of numbers; the main thread prints its longest sequence.
import java.util.stream.LongStream;

public class Collatz {
  static long steps(long n) {
    long count = 0;
    for (; n != 1; ++count) n = n % 2 == 0 ? n / 2 : 3 * n + 1;
    return count;
  }

  public static void main(String[] arguments) {
    for (long block = 0; block < 60; ++block) {
      long first = 1 + block * 250_000;
      System.out.println(block + " " + LongStream.range(first, first + 250_000).parallel().boxed()
          .map(Collatz::steps).max(Long::compare).get());
    }
  }
}
