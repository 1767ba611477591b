package lease

// Bugs disables individual safety rules, so that fault-injection tests can prove that they detect
// the resulting violations. It must be set only in tests.
type Bugs struct {
	// IgnoreLease makes a Holder's lease valid forever.
	IgnoreLease bool
	// ForgetRecoveries lets an AllocSvr return to stores that missed a disaster recovery.
	ForgetRecoveries bool
	// SkipLeaderWait makes a new leader immediately expire the sessions that it has not heard from.
	SkipLeaderWait bool
}
