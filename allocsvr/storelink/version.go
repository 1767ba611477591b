package storelink

// ClusterVersion is the Set's cluster version, as the leader last reported it.
func (s *Session) ClusterVersion() uint32 { return max(1, s.clusterVersion.Load()) }
