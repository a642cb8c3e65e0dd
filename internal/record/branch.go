package record

// Branch describes a branch as its node stores it. It is used to compare a node's history with a fold.
type Branch struct {
	// Key.Branch is empty for a removed run, whose name may be reused; Gen is then its last generation.
	Key        BranchKey
	Gen, Epoch int64
	Parent     string // empty for a run's first branch
	ForkLSN    int64  // 0 for a run's first branch
	HeadLSN    int64
	Shipped    int64 // records up to this LSN were acknowledged by the broker, or never will be
	Exportable int64 // records after this LSN are withheld
	Gone       int64 // records up to this LSN were deleted after they were shipped
	Live       bool
	// Cut means that retention may have deleted withheld records after HeadLSN; a fold may have some whose PUBACK was
	// lost.
	Cut bool
}
