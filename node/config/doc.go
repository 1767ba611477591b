// Package config loads a server's settings from a file, the environment and flags.
//
// Each key is declared once, as a pflag flag. The flag --lease-ttl defines the file key lease_ttl
// and the environment variable SEQ_LEASE_TTL. A flag overrides the environment, which overrides the
// file, which overrides the default.
//
// Unknown or duplicate keys, unparsable values and invalid settings are rejected before anything is
// opened. All errors are reported together, each with the key, where it was set and the reason.
//
// Preflight also checks certificates, directories and ports on this machine.
package config
