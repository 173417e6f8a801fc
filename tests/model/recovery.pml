/* How a protected process survives the loss of its body (docs/internals/protection.md), for spin.
 *
 * The program makes CALLS calls, each with an effect. Its argument, one bit, follows from the
 * signals that came before, so a replay needs the journal's order. Positions count frames.
 * Any step can take any time. A run that stops before the process has ended is a hang.
 *
 * Other bounds: FAULTS (deaths and cuts), SNAPSHOTS, SIGNALS. Each #ifdef but REACH is a mutation.
 */
#define MOST_FAILURES 2

mtype:deputy = { dServe, dAwaitAnswer, dRecover, dBodyLost, dOver, dLost };
mtype:frame = { kCall, kJournal, kPages, kSnapshotEnd, kReply, kSignal, kTakeSnapshot };

typedef Memory {
  byte asked;
  byte replies;
  byte signals;
  byte said;   /* the arguments of its calls so far, one bit each */
  bit argument /* of the call that it is in, or else of the next */
};

/* Entries have two bits each, the oldest lowest. */
typedef Journal { int entries; byte length; byte position };
#define REQUEST(argument) (1 + (argument))
#define FRAME 3

/* Home. */
mtype:deputy d = dServe;
byte effects, effectsSaid; /* what P has done */
chan unserved = [CALLS] of { byte, byte };
Memory image, nextImage;
Journal journal;
mtype:frame sent[CALLS + SIGNALS];
byte sentBegin, sentEnd;
bool expectsSnapshot;
byte failures;

/* The body at the other end of the channel. Nothing of one whose channel was reset can arrive, so
 * that one is not followed any further. */
Memory body;
Journal unsent;
bool alive = true, inBundle, snapshotOrdered;
chan up = [8] of { mtype:frame, Memory, Journal };
chan down = [8] of { mtype:frame, byte };
bool cut;
byte connected = 1;

/* The body that replays. */
Memory copy;
Journal rest;
byte copyPosition;
bool replays;

byte faults, snapshots, signalsSent, recoveries;

/* These are zero between steps. */
Memory m, noMemory;
Journal j, noJournal;
mtype:frame kind;
byte number, bits;
hidden byte was;

inline set_memory(to, from) {
  to.asked = from.asked; to.replies = from.replies; to.signals = from.signals;
  to.said = from.said; to.argument = from.argument
}

inline set_journal(to, from) {
  to.entries = from.entries; to.length = from.length; to.position = from.position
}

inline append(to, more, count) {
  to.entries = to.entries | ((more) << (2 * to.length));
  to.length = to.length + count
}

inline tidy() { set_memory(m, noMemory); set_journal(j, noJournal); kind = 0; number = 0; bits = 0 }

/* The verifier prints each change of state when it first meets it. */
inline become(next) {
  was = d;
  d = next;
  c_code {
    static char seen[8][8];
    if (!seen[was][now.d]) printf("transition %d %d\n", was, now.d);
    seen[was][now.d] = 1;
  }
}

/* The program, in either body. */

inline ask(memory) {
  memory.said = memory.said | (memory.argument << memory.asked);
  memory.asked++
}

inline handle(memory, what, at) {
  assert(at == memory.replies + memory.signals); /* each of home's frames once, in order */
  if
  :: what == kReply -> memory.replies++; memory.argument = memory.signals % 2
  :: else -> memory.signals++
  fi
}

/* The supervisor. */

inline send_journal() { /* step guest.journal.frame */
  up!kJournal, noMemory, unsent;
  unsent.entries = 0; unsent.length = 0;
  inBundle = false
}

inline take_frame() {
  down?kind, number;
  if
  :: kind == kTakeSnapshot -> snapshotOrdered = true /* step guest.snapshot.begun */
  :: else -> handle(body, kind, number); append(unsent, FRAME, 1); unsent.position++
  fi
}

/* In the image, a thread that is in a call is about to make it. */
inline send_snapshot() {
  send_journal();
  set_memory(m, body);
  j.position = unsent.position;
  if
  :: m.asked > m.replies ->
    m.asked--;
#ifndef SNAPSHOT_FORGETS_CALL
    append(j, REQUEST(m.argument), 1)
#endif
  :: else
  fi;
  up!kPages, m, noJournal; /* step guest.snapshot.pages-sent */
  up!kSnapshotEnd, noMemory, j;
  snapshotOrdered = false
}

/* The deputy. */

inline send_kept(what) {
  sent[sentEnd] = what;
  down!what, sentEnd;
  sentEnd++
}

inline serve() {
  unserved?number, bits;
  /* Each effect once, in order, and by a body that remembers those before as P does. */
  assert(number == effects + 1 && bits % (1 << effects) == effectsSaid);
  effects++;
  effectsSaid = bits;
  send_kept(kReply)
}

inline end_replay() {
  replays = false; set_memory(copy, noMemory); set_journal(rest, noJournal); copyPosition = 0
}

inline store_frame() {
  up?kind, m, j;
  if
  :: kind == kCall -> unserved!m.asked, m.said
  :: kind == kJournal -> append(journal, j.entries, j.length); journal.position = j.position
  :: kind == kPages ->
#ifdef IMAGE_REPLACED_EARLY
    set_memory(image, m);
#endif
    set_memory(nextImage, m)
  :: kind == kSnapshotEnd ->
    set_memory(image, nextImage); set_memory(nextImage, noMemory);
    set_journal(journal, j);
    sentBegin = j.position;
    expectsSnapshot = false
  fi
}

#ifdef NO_BUNDLES
#define ARRIVED (len(up) > 0)
#else
#define ARRIVED (len(up) > inBundle)
#endif

inline receive() {
  store_frame();
#ifndef NO_BUNDLES
  if
  :: kind == kCall -> store_frame()
  :: else
  fi;
#endif
#ifndef REPLAY_NOT_ABANDONED
  end_replay();
#endif
  failures = 0
}

inline begin_replay() {
  /* step deputy.recovery.connected, deputy.recovery.image-sent, guest.replay.begun */
  replays = true; set_memory(copy, image); set_journal(rest, journal); copyPosition = sentBegin
}

inline fail_replay() { end_replay(); failures++ }

inline replay_entry() {
  bits = rest.entries & 3;
  rest.entries = rest.entries >> 2; rest.length--;
  if
  :: bits == FRAME -> handle(copy, sent[copyPosition], copyPosition); copyPosition++
  :: bits != FRAME -> /* only chance makes a replay differ */
    assert(copy.asked == copy.replies && bits == REQUEST(copy.argument));
    ask(copy)
  :: bits != FRAME -> /* chance that was not recorded */
    copy.argument = !copy.argument;
#ifdef REPLAY_UNCHECKED
    ask(copy)
#else
    fail_replay()
#endif
  fi
}

inline reset_channel() {
  do
  :: len(up) > 0 -> up?kind, m, j
  :: len(up) == 0 && len(down) > 0 -> down?_, _
  :: else -> break
  od;
  connected--
}

inline commit() { /* step guest.replay.ended, deputy.recovery.ready */
#ifndef COMMIT_WITHOUT_RESET
  reset_channel();
#endif
  connected++;
  assert(connected <= 1);
  set_memory(body, copy);
  set_journal(unsent, noJournal); unsent.position = rest.position;
  alive = true; cut = false; inBundle = false;
  snapshotOrdered = false; expectsSnapshot = false; set_memory(nextImage, noMemory);
#if defined(NOTHING_RESENT)
  number = sentEnd;
#elif defined(ALL_RESENT)
  number = sentBegin;
#else
  number = journal.position;
#endif
#ifdef POSITION_BEGINS_ANEW
  unsent.position = 0;
#endif
  do
  :: number < sentEnd -> down!sent[number], number; number++
  :: else -> break
  od;
  end_replay();
  failures = 0;
  recoveries++;
  become(dServe)
}

inline fault() {
  faults++;
  if
  :: alive = false
  :: cut = true
  fi;
  if
  :: become(dAwaitAnswer) /* it has made a move fail */
  :: skip
  fi
}

/* The link has broken, or the lease has expired. */
inline lose_body() {
  become(dRecover);
  if
  :: become(dOver) /* its user kills the process */
  :: skip
  fi
}

inline give_up() {
  if
  :: become(dLost)
  :: effects == 0 -> become(dBodyLost) /* its memory is kept: protocol.pml goes on from here */
  fi
}

#define LISTENS (d == dServe || d == dAwaitAnswer)
#define SILENT (cut || !alive || d == dRecover)
#define BETWEEN_BUNDLES (alive && !inBundle)

active proctype cluster() {
  do
  :: !LISTENS && d != dRecover -> break
  :: LISTENS || d == dRecover -> atomic {
    if
    :: BETWEEN_BUNDLES && body.asked == body.replies && body.asked < CALLS ->
      append(unsent, REQUEST(body.argument), 1); ask(body);
      up!kCall, body, noJournal; inBundle = true
    :: alive && inBundle -> send_journal()
    :: alive && !cut && len(down) > 0 -> take_frame()
    :: BETWEEN_BUNDLES && snapshotOrdered -> send_snapshot()

    :: LISTENS && !cut && ARRIVED -> receive()
    :: len(unserved) > 0 -> serve()
    :: signalsSent < SIGNALS -> signalsSent++; send_kept(kSignal)
    :: d == dServe && !expectsSnapshot && snapshots < SNAPSHOTS ->
      snapshots++; expectsSnapshot = true; down!kTakeSnapshot, 0
    :: d == dAwaitAnswer && !SILENT -> become(dServe)
    :: !SILENT && body.replies == CALLS ->
      assert(effects == CALLS && effectsSaid == body.said);
#ifdef REACH /* it can end well after a snapshot and all its losses */
      assert(recoveries != FAULTS || sentBegin == 0);
#endif
      become(dOver)

    :: !SILENT && faults < FAULTS -> fault()
    :: cut -> cut = false
    :: LISTENS && SILENT -> lose_body()
    :: SILENT && !replays && failures < MOST_FAILURES && len(unserved) == 0 -> begin_replay()
    :: replays && rest.length > 0 -> replay_entry()
    :: replays -> fail_replay() /* its node is lost, too */
    :: replays && rest.length == 0 -> commit()
    :: d == dRecover && failures == MOST_FAILURES -> give_up()
    fi;
    tidy()
  }
  od
}
