package record

// Fixtures for the tests of the whole wire format, which also import package control.
const Branch1, Branch2 = ulid1, ulid2

var Events, WireDir, AddGolden = events, wireDir, addGolden
