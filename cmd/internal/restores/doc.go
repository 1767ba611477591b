// Package restores has what seqctl restore and seqsvr recover share: the margin, and the journal of earlier restores.
package restores
