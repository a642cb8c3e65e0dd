package fold

// headsAlternatives returns the named and the legacy heads filters, of which a broker's ACL need allow only one set.
func headsAlternatives(o SubscriberOptions) (either [2][]string) {
	if filters := headsFilters(o); len(filters) > 1 {
		either = [2][]string{filters[:1], filters[1:]}
	}
	return either
}
