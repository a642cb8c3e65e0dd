package testkit

// Size returns full, or underRace if the race detector is on. The detector makes a test about three times slower, and needs to
// see a code path only once. Use Size for a number of cases or an amount of data, never to leave out a kind of concurrency.
func Size(full, underRace int) int {
	if raceDetector {
		return underRace
	}
	return full
}
