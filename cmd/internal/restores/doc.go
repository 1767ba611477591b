// Package restores implements what seqctl restore and seqsvr recover share: the restore margin and
// the journal of earlier restores.
package restores
