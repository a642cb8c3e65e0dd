package sqlite

// ObservedNowSQL is a node's observed time: steady time ?1 minus all downtime beyond one day per gap, as a transaction would
// compute it now.
const ObservedNowSQL = "(SELECT ?1 - skip_us - max(0, ?1 - steady_us - 86400000000) FROM meta WHERE id = 1)"
