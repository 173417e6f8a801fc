/* How a rerun leaves each stream as others know it (docs/internals/protection.md, "Reruns"), for spin.
 *
 * The program appends LINES lines to a file. Each is one bit of chance, as by a race. After the first it sends a
 * request through a pipe, also a bit of chance, and reads the answer. Its body is lost at any step, and the exact
 * replay has failed. Meanwhile a reader may follow the file, another process may append to it, and the user may
 * interrupt. The body of the rerun may be lost, too, and so may the one that starts from its image.
 *
 * Each #ifdef but REACH is a mutation.
 */
#define LINES 2
#define FOREIGN 2 /* a line of the other appender */
#define NONE 3

#ifdef ANSWER_BEFORE_REQUEST
#define MAY_ANSWER true
#else
#define MAY_ANSWER (body.request == journal.request)
#endif
#ifdef PIPE_UNCHECKED
#define PIPE_AGREES true
#else
#define PIPE_AGREES (body.request == journal.request)
#endif

typedef Memory { byte lines; byte line[LINES]; byte request = NONE; bool answered };

/* What others know. */
byte file[LINES + 1], size;
byte seen[LINES + 1], seenSize;
byte request = NONE;
bool appended, interrupted;

/* Home. */
bool event;     /* of inotify, not taken yet */
byte seenBytes; /* the size at the last event that was taken */
Memory journal, stored;
byte revocable; /* so many of the journal's last lines */

Memory body;
byte matched, i;
bool differs, early, recovered, failed, restarted;

inline copy(to, from) {
  to.lines = from.lines; to.line[0] = from.line[0]; to.line[1] = from.line[1];
  to.request = from.request; to.answered = from.answered
}
inline chance(bit_) { if :: bit_ = 0 :: bit_ = 1 fi }
inline take_events() {
  if
  :: event -> event = false; seenBytes = size
  :: else
  fi
}

active proctype reader() {
  do
  :: atomic {
       seenSize < size -> seen[seenSize] = file[seenSize]; seenSize++;
#ifndef READERS_UNWATCHED
       event = true
#endif
     }
  :: break
  od
}

active proctype appender() {
  if
  :: atomic {
       !recovered && !failed -> file[size] = FOREIGN; size++; appended = true;
#ifndef APPENDERS_UNWATCHED
       event = true
#endif
     }
  :: skip
  fi
}

active proctype user() { if :: interrupted = true :: skip fi }

active proctype job() {
  /* The lost body. */
  do
  :: atomic {
       journal.lines < LINES && (journal.lines == 0 || journal.answered) ->
       chance(journal.line[journal.lines]); file[size] = journal.line[journal.lines]; size++; journal.lines++
     }
  :: atomic { journal.lines == 1 && journal.request == NONE -> chance(request); journal.request = request }
  :: atomic { journal.request != NONE && !journal.answered -> journal.answered = true }
  :: break
  od;

begin:
  atomic {
    take_events();
    revocable = (size - seenBytes < journal.lines -> size - seenBytes : journal.lines);
    body.lines = 0; body.request = NONE; body.answered = false; matched = 0; differs = false
  }
  /* The rerun has no effect. A thread of it always listens for the answer. */
  do
  :: atomic {
       body.lines < LINES && (body.lines == 0 || body.answered) -> chance(body.line[body.lines]);
       differs = differs || body.lines >= journal.lines || body.line[body.lines] != journal.line[body.lines];
       matched = matched + !differs; body.lines++
     }
  :: atomic { body.lines == 1 && body.request == NONE && journal.request != NONE -> chance(body.request) }
  :: atomic {
       journal.answered && !body.answered && MAY_ANSWER -> body.answered = true; early = body.request == NONE
     }
  :: matched >= journal.lines - revocable && body.answered == journal.answered && PIPE_AGREES -> break
  :: atomic { !restarted -> restarted = true; early = false; goto begin }
  :: goto give_up
  od;

  /* The commit. The deputy finishes it whatever becomes of P. */
  if
  :: matched < journal.lines ->
     atomic {
#ifndef NO_LOOK_BEFORE_CUT
       take_events();
#endif
       if
       :: size - seenBytes < journal.lines - matched -> goto give_up
       :: else
       fi
     }
     size = size - (journal.lines - matched);
#ifdef NO_LOOK_BEFORE_CUT
     event = false;
#endif
#ifndef NO_LOOK_AFTER_CUT
     if
     :: event -> goto give_up
     :: else
     fi
#endif
  :: else
  fi;
  for (i : matched .. body.lines - 1) { atomic { file[size] = body.line[i]; size++ } }
#ifdef OLD_IMAGE_KEPT
  copy(stored, journal);
#else
  copy(stored, body);
#endif
  /* Whichever body goes on starts from what is stored. */
  atomic {
    copy(body, stored);
    recovered = !interrupted;
    if
    :: recovered ->
       matched = 0; differs = false;
       for (i : 0 .. size - 1) {
         if
         :: file[i] == FOREIGN -> differs = true
         :: else -> assert(matched < body.lines && file[i] == body.line[matched]); matched++
         fi
       }
       assert(matched == body.lines);
       assert(differs == appended);
       assert(seenSize <= size);
       for (i : 0 .. seenSize - 1) { assert(seen[i] == file[i]) }
       assert(body.request == request);
       assert(!early);
#ifdef REACH
       assert(journal.lines + body.lines + (seenSize == 1) + (body.line[1] ^ journal.line[1]) != 2 * LINES + 2)
#endif
    :: else
    fi
  }
  goto over;
give_up:
  failed = true;
over:
  skip
}
