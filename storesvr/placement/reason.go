package placement

func (r Reason) String() string {
	switch r {
	case Unowned:
		return "unowned"
	case Empty:
		return "drain"
	case Retarget:
		return "retarget"
	case Balance:
		return "balance"
	}
	return "none"
}
