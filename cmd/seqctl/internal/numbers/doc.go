// Package numbers has the commands of seqctl that allocate, read, watch, advance, import and export numbers.
package numbers
