// Package security implements the seqctl commands for certificates, users and the audit log.
package security
