package relay

import (
	"context"
	"slices"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
)

// inboundSubscription returns the filters of a node's receiver, except those that controlLoop maintains.
func inboundSubscription(in *ingress.Ingress, node string) mqtt.Subscription {
	inbox := in.Topics.NodeInboxFilter("", in.Node)
	receipts := in.Topics.Receipts(node)
	sub := mqtt.Subscription{
		Filters:     in.Filters(),
		QoS0Filters: in.Topics.Accepted(receipts),
		Buffer:      inboundBuffer,
	}

	if !in.Topics.NoLegacy {
		sub.Either = [2][]string{{record.Named(inbox, "+"), record.Named(receipts, "+")}, {inbox, receipts}}
	}
	return sub
}

// loadFilters compares the configured filters with those that the database lists for the broker's session. If only
// inbox filters are missing, as after an upgrade, the others are not subscribed again, which would repeat their
// retained messages.
func (v *Receiver) loadFilters(ctx context.Context) error {
	known, err := v.stored.knownKeys(ctx)
	if err != nil {
		return err
	}
	stale, granted, err := v.stored.subscribing(ctx, known, v.sub.Filters)
	if err != nil {
		return err
	}

	inboxes := v.ingress.Topics.Accepted(v.ingress.Topics.NodeInboxFilter("", v.ingress.Node))
	if others := without(v.sub.Filters, inboxes); !granted && len(others) > 0 {
		_, granted, err = v.stored.subscribing(ctx, known, others)
		if granted {
			v.sub.Added = inboxes
		}
		if err != nil {
			return err
		}
	}

	v.staleFilters = v.adoptControlFilters(stale)
	v.filtersLoaded = true
	v.sub.Resume = granted
	return nil
}

// noteGranted updates the subscription for the next connection. An inbox filter that the broker refused is tried again.
func (v *Receiver) noteGranted(conn *mqtt.Subscriber) {
	v.sub.Resume = conn.Confirmed()
	if v.sub.Resume {
		v.sub.Added = conn.Waived()
	}
}

func without(list, remove []string) []string {
	return slices.DeleteFunc(slices.Clone(list), func(s string) bool { return slices.Contains(remove, s) })
}

// recordSubscribed records that the broker's session has all filters except Added. It ignores cancellation, because
// otherwise the next process would subscribe again.
func (v *Receiver) recordSubscribed(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	return v.stored.subscribed(ctx, without(v.sub.Filters, v.sub.Added))
}

func (v *Receiver) unsubscribe(ctx context.Context, conn *mqtt.Subscriber) error {
	if len(v.staleFilters) == 0 {
		return nil
	}

	if v.filtersMoved != nil {
		select {
		case <-v.filtersMoved:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}

	if conn.SessionPresent() {
		if err := conn.Unsubscribe(ctx, v.staleFilters...); err != nil {
			return err
		}
	}
	if err := v.stored.unsubscribed(ctx, v.staleFilters); err != nil {
		return err
	}

	v.log.Info("removed subscriptions that are no longer configured", "filters", len(v.staleFilters))
	v.staleFilters = nil
	v.control.stale.Store(0)
	v.followed.changed.Signal() // exact control filters may fit now
	return nil
}

// warnAboutSubscriptions logs the subscriptions that will not work as configured.
func (v *Receiver) warnAboutSubscriptions(refused error) {
	v.warnOfRefusal(refused)
	if a, b, found := v.ingress.OverlappingFilters(); found && v.throttle.Allow("overlap") {
		v.log.Warn("two filters overlap and cannot share a subscription; "+
			"some brokers deliver a message that matches both twice",
			"filter", a, "other_filter", b)
	}
}

func (v *Receiver) warnOfRefusal(refused error) {
	if refused != nil && v.throttle.Allow("refused subscription") {
		v.log.Warn("a subscription was refused; lost events or commands may not be sent again", "err", refused)
	}
}
