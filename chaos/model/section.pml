/*
 * The ownership of one section with one key: reservations, parcels and takeovers.
 * storesvr/DESIGN.md maps each step to the code. Run it with chaos/model/check.
 *
 * It checks that no number repeats, that the first number after skipped ones declares them, and that a
 * backup taken at any moment covers every issued number.
 *
 * The stores are one atomic state, which Raft provides. A lost owner issues nothing, which the lease
 * provides. Requests, replies and pages may be delayed for any time, and a request may arrive again.
 *
 * Each macro WITHOUT_... removes one rule, and the model must then fail.
 */

#define STEP    2 /* the size of a reservation, and of a grant */
#define EPOCHS  4 /* assignments of the section */
#define NUMBERS 3 /* calls */
#define LOSSES  2
#define CRASHES 1

mtype = { Absent, Loading, Serving, Closing, Extend, Return, Release, Accept, TakeOver, Found, Stored };

/* gap is where the gap that ends at cur starts, or 0. A bound of 0 means that there is no counter. */
typedef Counter { byte cur, bound, gap; bool closed };
#define SET(c, n, b, g) c.cur = n; c.bound = b; c.gap = g; c.closed = false
#define COPY(to, from) SET(to, from.cur, from.bound, from.gap); to.closed = from.closed
#define CLEAR(c) SET(c, 0, 0, 0)

/* The stores. */
Counter record, parcel;
byte recordEpoch, epoch, inherited;
bool owned, packed, unclean[EPOCHS + 1];
byte grant[EPOCHS + 1]; /* by lost epoch: the epoch that has taken it over */
mtype settling[EPOCHS + 1]; /* by lost epoch: how far the leader has come */
#define RESERVING (inherited != 0 -> inherited : epoch)
#define HELD(e) (e != 0 && (owned || packed) && RESERVING == e)

/* The current owner. Its phase and arena survive a crash. */
mtype phase = Absent;
Counter arena;
bool releasedSinceRead;

/* The network: the owner's request, a copy of an earlier one, a reply and a page of granted keys. */
mtype request, lateRequest;
byte requestCur, lateCur;
bool answered;
Counter reply, page;

byte last, numbers, losses, crashes;

/* view is the record as every reader sees it. It is empty between steps. */
Counter view;
byte viewEpoch;

inline readRecord() {
	COPY(view, record);
	viewEpoch = recordEpoch;
	do
	:: view.cur < view.bound && grant[viewEpoch] != 0 ->
		skipReservation();
		view.bound = view.cur + STEP;
		viewEpoch = grant[viewEpoch]
	:: else -> break
	od;
	skip
}

inline skipReservation() {
	view.gap = (view.gap != 0 -> view.gap : view.cur + 1);
	view.cur = view.bound
}

inline endRead() { CLEAR(view); viewEpoch = 0 }

inline writeRecord() { COPY(record, view); recordEpoch = viewEpoch; endRead() }

inline raiseFloor(n) {
	if
	:: n > view.cur -> view.cur = n; view.gap = 0
	:: else
	fi
}

inline extend(n) {
	readRecord();
	if
	:: viewEpoch == RESERVING -> raiseFloor(n)
	:: viewEpoch != RESERVING && unclean[viewEpoch] && view.cur < view.bound -> skipReservation()
	:: else
	fi;
	view.bound = view.cur + STEP;
	viewEpoch = RESERVING;
	COPY(reply, view);
	writeRecord()
}

inline releaseKey(n) {
	readRecord();
	if
	:: viewEpoch == RESERVING && n >= view.cur ->
		raiseFloor(n);
		view.bound = view.cur;
		viewEpoch = 0;
		writeRecord()
	:: else -> endRead()
	fi
}

inline send(kind) { request = kind; requestCur = (arena.gap == 0 || arena.closed -> arena.cur : 0) }

/* endRequest leaves a copy of a key's release in the network. It is the one request that lowers a bound. */
inline endRequest() {
	if
	:: request == Return -> lateRequest = request; lateCur = requestCur
	:: else
	fi;
	request = 0; requestCur = 0; answered = false;
	CLEAR(reply)
}

inline endProcess() { endRequest(); CLEAR(page); releasedSinceRead = false }

inline endOwner() { endProcess(); CLEAR(arena); phase = Absent; owned = false }

/* The scan sees the stored record. The leader then sends the key to be stored, if it has found it. */
inline scan(lost) { settling[lost] = (recordEpoch == lost && record.cur < record.bound -> Found : Stored) }

/* A grant may have passed the key on to an owner that was lost too, and whose epoch has been scanned. */
#ifdef WITHOUT_LOST_AGAIN
#define LOST_AGAIN false
#else
#define LOST_AGAIN ((grant[1] != 0 || grant[2] != 0 || grant[3] != 0) && unclean[viewEpoch])
#endif

inline store(lost) {
	readRecord();
	if
	:: (viewEpoch == lost || LOST_AGAIN) && view.cur < view.bound -> skipReservation()
	:: else
	fi;
#ifdef WITHOUT_STORING_GRANTED_RECORDS
	if
	:: HELD(viewEpoch) -> COPY(view, record); viewEpoch = recordEpoch
	:: else
	fi;
#endif
	writeRecord();
	settling[lost] = Stored
}

inline done(lost) { unclean[lost] = false; grant[lost] = 0; settling[lost] = 0 }

#define UNSCANNED(e) (unclean[e] && settling[e] == 0)

#ifdef WITHOUT_SETTLING_IN_ORDER
#define MAY_END(e) (settling[e] == Stored)
#else
#define MAY_END(e) (settling[e] == Stored && grant[1] != e && grant[2] != e && grant[3] != e)
#endif

#define IDLE (phase == Serving && request == 0)
#define ARRIVES(kind) (request == kind && !answered)
#define ANSWERED(kind) (request == kind && answered)

active proctype section() {
	byte e;
	do
	/* assign */
	:: d_step { !owned && epoch < EPOCHS -> owned = true; epoch++; phase = (packed -> Loading : Serving) }

	/* issue */
	:: d_step {
		phase == Serving && !arena.closed && arena.cur < arena.bound && numbers < NUMBERS ->
		arena.cur++;
		assert(arena.cur > last);
		assert(arena.cur == last + 1 || (arena.gap != 0 && arena.gap <= last + 1));
		last = arena.cur; arena.gap = 0; numbers++
	}

	/* reserve */
	:: d_step { IDLE && !arena.closed -> send(Extend) }
	:: d_step { ARRIVES(Extend) -> extend(requestCur); answered = true }
	:: d_step {
		ANSWERED(Extend) ->
		if
		:: arena.bound == 0 -> COPY(arena, reply)
		:: else -> arena.bound = reply.bound
		fi;
		endRequest()
	}

	/* evict */
	:: d_step { IDLE && arena.gap != 0 && !arena.closed -> CLEAR(arena) }
	:: d_step { IDLE && arena.bound != 0 -> arena.closed = true; send(Return) }
	:: d_step { ARRIVES(Return) -> releaseKey(requestCur); answered = true }
	:: d_step { ANSWERED(Return) -> CLEAR(arena); releasedSinceRead = true; endRequest() }

	/* fence */
	:: d_step {
		lateRequest != 0 ->
#ifdef WITHOUT_THE_FENCE
		releaseKey(lateCur);
#endif
		lateRequest = 0; lateCur = 0
	}

	/* hand over */
	:: d_step { (phase == Serving || phase == Closing) && request == 0 -> phase = Closing; send(Release) }
	:: d_step {
		ARRIVES(Release) ->
		COPY(parcel, arena);
#ifdef WITHOUT_GAPS_IN_PARCELS
		parcel.gap = 0;
#endif
#ifdef WITHOUT_CLOSED_KEYS_IN_PARCELS
		parcel.closed = false;
#endif
		packed = parcel.bound != 0;
		inherited = (packed -> RESERVING : 0);
		endOwner()
	}
	:: d_step { phase == Loading && request == 0 && packed -> COPY(arena, parcel); send(Accept) }
	:: d_step { ARRIVES(Accept) -> packed = false; CLEAR(parcel); answered = true }
	:: d_step { phase == Loading && !packed -> phase = Serving; endRequest() }

	/* take over */
	:: d_step { IDLE -> send(TakeOver) }
	:: d_step {
		ARRIVES(TakeOver) ->
		for (e : 1 .. EPOCHS) {
			grant[e] = (unclean[e] && grant[e] == 0 -> RESERVING : grant[e])
		}
		e = 0;
		endRequest()
	}

	/* read a page */
	:: d_step {
		phase == Serving && page.bound == 0 ->
		readRecord();
		if
		:: HELD(viewEpoch) && view.gap != 0 -> COPY(page, view)
		:: else
		fi;
		releasedSinceRead = false;
		endRead()
	}

	/* load a page */
	:: d_step {
		page.bound != 0 ->
#ifdef WITHOUT_WATCHING_RELEASES
		releasedSinceRead = false;
#endif
		if
		:: phase == Serving && arena.bound == 0 && !releasedSinceRead -> COPY(arena, page)
		:: else
		fi;
		CLEAR(page)
	}

	/* settle: scan, store, done */
	:: d_step { UNSCANNED(1) -> scan(1) }
	:: d_step { UNSCANNED(2) -> scan(2) }
	:: d_step { UNSCANNED(3) -> scan(3) }
	:: d_step { settling[1] == Found -> store(1) }
	:: d_step { settling[2] == Found -> store(2) }
	:: d_step { settling[3] == Found -> store(3) }
	:: d_step { MAY_END(1) -> done(1) }
	:: d_step { MAY_END(2) -> done(2) }
	:: d_step { MAY_END(3) -> done(3) }

	/* crash */
	:: d_step { owned && crashes < CRASHES -> crashes++; endProcess() }

	/* lose */
	:: d_step {
		owned && losses < LOSSES ->
		losses++;
#ifdef WITHOUT_INHERITED_EPOCHS
		inherited = (packed -> inherited : 0);
#endif
		if
		:: !packed -> unclean[RESERVING] = true; inherited = 0
		:: else
		fi;
		endOwner()
	}

	/* back up */
	:: d_step {
		readRecord();
#ifdef WITHOUT_GRANTS_IN_BACKUPS
		COPY(view, record);
#endif
		assert(view.bound >= last);
		endRead()
	}
	od
}
