package record

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Ingress says which topics of a broker are inputs, and for whom. Check comes before its other methods.
//
// On the node's own inbox come CloudEvents with toagent: commands of other nodes, and what anybody else sends in that form.
// On the inbox of a public agent, whose topic names tenant and agent, and on other people's topics by a Rule, which names
// agent and run, comes anything: a CloudEvent is known by its structure, a JSON object with specversion, id, source and
// type, none of them null; all else is raw.
//
//	            agent      run                                              input id
//	node inbox  toagent    torun, else made of the input id                 inputid, else "<source> <id>"
//	public      the topic  the same for a CloudEvent; raw: a new one        the same; raw: none
//	rule        the rule   the rule; without one as public, but for torun   the same; raw: none
//
// An id counts within its run. So a run that nobody named is made of the agent and the id, and a CloudEvent that comes twice
// comes to one run and counts once. A source is a URI reference and has no space: the pair (source, id) is told apart from
// every other.
//
// Data of a CloudEvent is handed on byte for byte, null when it is absent. data_base64 is decoded when it holds JSON and
// datacontenttype says so or is absent, else it becomes {"datacontenttype":"…","base64":"…"}. A raw payload becomes
// {"topic":"…","json":…,"retained":false} with the payload's bytes, or "text" of what is UTF-8 and no JSON, or "base64" of
// the rest; it has no id, so what the broker sends again is another input. Whatever breaks a rule is a Fault, whole.
type Ingress struct {
	Topics Topics
	Node   string
	Public []string // agents
	Rules  []Rule   // of the tenant DefaultTenant
}

// DefaultTenant owns what is not said to be somebody else's.
const DefaultTenant = "default"

// Check says what is wrong with the configuration: names, filters, what is there twice, and filters that take in Postrider's own topics.
func (in *Ingress) Check() error {
	if err := CheckName(in.Node); err != nil {
		return fmt.Errorf("node %w", err)
	}
	for i, agent := range in.Public {
		if err := CheckName(agent); err != nil {
			return fmt.Errorf("public agent %w", err)
		}
		if slices.Contains(in.Public[:i], agent) {
			return fmt.Errorf("public agent %s is given twice", agent)
		}
	}
	root := strings.TrimSuffix(in.Topics.base(), "/v1/")
	for i, r := range in.Rules {
		if err := r.check(); err != nil {
			return fmt.Errorf("subscription to %.80q: %w", r.Filter, err)
		}
		if slices.Contains(in.Rules[:i], r) {
			return fmt.Errorf("subscription to %.80q for %s is given twice", r.Filter, r.Agent)
		}
		if r.Filter == root || strings.HasPrefix(r.Filter, root+"/") || filtersOverlap(r.Filter, root+"/v1/+/+/+/#") {
			return fmt.Errorf("subscription to %.80q takes in topics under %s, which are Postrider's own", r.Filter, root)
		}
	}
	return nil
}

// Filters is what to subscribe to, each once: the node's inbox and those of the public agents for every tenant, and the
// rules'.
func (in *Ingress) Filters() []string {
	filters := []string{in.Topics.NodeInboxFilter("", in.Node)}
	for _, agent := range in.Public {
		filters = append(filters, in.Topics.AgentInboxFilter("", agent))
	}
	for _, r := range in.Rules {
		if !slices.Contains(filters, r.Filter) {
			filters = append(filters, r.Filter)
		}
	}
	return filters
}

// Decode makes inputs of a message, one for each inbox or rule that matches its topic, so possibly none. It never fails: what is
// wrong with a message is its Fault. Data may be part of payload, which must not be changed while the inputs are in use.
func (in *Ingress) Decode(topic string, payload []byte, retained bool) []Inbound {
	m := inboundMessage{topic: topic, payload: payload, retained: retained}
	if strings.ContainsAny(topic, "+#") { // no topic, and would match as a filter does
		return nil
	}
	if filterMatches(in.Topics.NodeInboxFilter("", in.Node), topic) {
		return []Inbound{in.fromNodeInbox(&m)}
	}
	for _, agent := range in.Public {
		if filterMatches(in.Topics.AgentInboxFilter("", agent), topic) {
			return []Inbound{in.fromAgentInbox(&m)}
		}
	}
	var list []Inbound
	for _, r := range in.Rules {
		if filterMatches(r.Filter, topic) {
			list = append(list, m.ruleInput(r))
		}
	}
	return list
}

func (in *Ingress) fromNodeInbox(m *inboundMessage) Inbound {
	var to Inbound
	p, err := in.Topics.Parse(m.topic)
	if err != nil {
		return m.deadLetter(to, err)
	}
	to.Tenant = p.Tenant
	if !m.isEvent() {
		return m.deadLetter(to, fmt.Errorf("not a CloudEvent: %w", m.parseErr))
	}
	if m.event.isFromNode() {
		r, err := ParseCloudEvent(m.payload)
		if err == nil {
			err = p.Carries(&r)
		}
		if err != nil {
			return m.deadLetter(to, err)
		}
		if err := checkInput(r.Type, r.InputID, r.Data); err != nil {
			dead := m.deadLetter(to, err)
			dead.FromNode, dead.From, dead.LSN = r.Node, r.Key, r.LSN // who waits for a receipt
			return dead
		}
		return Inbound{
			Tenant: p.Tenant, Agent: r.ToAgent, Run: r.ToRun, ID: r.InputID, Type: r.Type, Source: r.Source(), Data: r.Data,
			Correlation: r.Correlation, Causation: r.Causation, Trace: r.Trace, Hops: r.Hops, Expires: r.Expires,
			FromNode: r.Node, From: r.Key, LSN: r.LSN,
		}
	}
	if to.Agent, err = m.event.name(aToagent); err == nil && to.Agent == "" {
		err = errors.New("toagent is missing")
	}
	if err != nil {
		return m.deadLetter(to, err)
	}
	return m.addressedInput(to)
}

func (in *Ingress) fromAgentInbox(m *inboundMessage) Inbound {
	var to Inbound
	p, err := in.Topics.Parse(m.topic)
	if err != nil {
		return m.deadLetter(to, err)
	}
	to.Tenant, to.Agent = p.Tenant, p.Agent
	if !m.isEvent() {
		return m.rawInput(to)
	}
	agent, err := m.event.name(aToagent)
	if err == nil && agent != "" && agent != p.Agent {
		err = fmt.Errorf("toagent %q is not the topic's, %s", agent, p.Agent)
	}
	if err != nil {
		return m.deadLetter(to, err)
	}
	return m.addressedInput(to)
}
