// Package im is an example message loop for a chat backend, built on the SDK and small enough to
// copy. A Sender numbers and stores messages. A Device shows each message once and detects missing
// ones. Memory is an in-memory Store for trying it out.
//
// # Guarantees
//
//   - A message is stored once, no matter who resends it or after which failure.
//   - A device shows each stored message once. Pushes may be reordered, duplicated or lost; the
//     device reads the rest from the store.
//   - A device reports a message as missing only if the store acknowledged it and no longer has it.
//     Numbers that no sender received are never mistaken for messages.
//   - A device detects a lost message no later than when the next message arrives. If the lost
//     message lies in a gap, detection requires a message with the very next number.
//
// # Why a number may have no message
//
//	declared   seqsvr skipped the number after losing a machine, and recorded a gap;
//	           see Message.Hole and Client.Gaps
//	in flight  the sender has the number but has not stored the message yet;
//	           the draft is pending in the store
//	void       the message was abandoned, or is stored under another number
//	purged     the message is in deleted history (PurgingStore, Device.StartAfter)
//	stray      the reply with this number was lost, and the retry got a new number
//	           because the server had forgotten the request ID; see Message.Stray
//	missing    none of the above: the store lost this message, or lost the
//	           message that marked this number as stray
//
// # No timeouts
//
// When a device finds numbers without messages, it lists the pending drafts, waits until those
// drafts have ended, and reads the store again. A sender records its draft before it takes a
// number, and ends the draft atomically with storing the message. A message that is still absent is
// therefore not merely late. If a process dies, another one finishes its drafts (Sender.Resume);
// drafts never time out.
//
// # Limitations
//
// The package has no accounts, push delivery or user interface. Only one process at a time may work
// on a draft, usually the one that holds the author's connection.
//
// Deprecated: use [github.com/seqsvr/seqsvr/client/msglog], which needs no drafts and works with
// several servers.
package im
