package device

import (
	"encoding/json"
	"errors"
	"fmt"
)

// Played is a device that a test plays. Its methods return the payload of its report, or nil if it stays silent. The SDKs'
// Sims have the same class.
type Played struct {
	Run, CommandTopic, ReportTopic string

	group   *Group
	reports func(value string) any
	value   Value
	online  bool
}

// Play returns a device that is still offline. initial is nil for its rest. reports is the inverse of Driver.Reads.
func (a *Agent) Play(name string, initial any, reports func(value string) any) (*Played, error) {
	g := a.group
	if initial == nil {
		initial = g.Rest
	}

	switch {
	case !g.has(name):
		return nil, errors.New("the app has no such device")
	case g.Tool != "":
		return nil, fmt.Errorf("the tool %s is the device; give it a fake instead", g.Tool)
	case g.Reads != nil && reports == nil:
		return nil, errors.New("it has Reads, so it needs the inverse as Reports")
	case initial == nil:
		return nil, errors.New("it has no Rest, so it needs a Value to begin with")
	}

	p := &Played{
		Run: g.RunOf(name), CommandTopic: TopicOf(g.Command, name), ReportTopic: TopicOf(g.Report, name),
		group: g, reports: reports,
	}
	_, err := p.Set(initial)
	return p, err
}

// Value returns the device's value as text.
func (p *Played) Value() string { return wordOf(p.value) }

// Set changes the value without a command.
func (p *Played) Set(v any) ([]byte, error) {
	value, err := ValueOf("the value", v)
	if err != nil {
		return nil, err
	}

	p.value = value
	return p.report()
}

// SetOnline connects or disconnects the device.
func (p *Played) SetOnline(online bool) ([]byte, error) {
	p.online = online
	return p.report()
}

// Receive takes a command. The state after the step that has sent it has the value, so Driver.Payload needs no inverse.
func (p *Played) Receive(stored []byte) ([]byte, error) {
	state, err := ParseState(stored)
	if err != nil {
		return nil, err
	}

	isSilent := p.group.ReportOnChange && same(state.Wanted, p.value)
	if !p.online || isSilent {
		return nil, nil
	}
	return p.Set(state.Wanted)
}

func (p *Played) report() ([]byte, error) {
	if !p.online {
		return nil, nil
	}

	report := p.value
	if p.reports != nil {
		report = p.reports(p.Value())
	}
	if p.group.Field != "" {
		report = map[string]any{p.group.Field: report}
	}

	if text, isText := report.(string); isText {
		return []byte(text), nil
	}
	return json.Marshal(report)
}
