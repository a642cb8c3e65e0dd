package config

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"postrider/internal/cli/cmdkit"
	"postrider/internal/glob"
	"postrider/internal/host/agenthost"
	"postrider/internal/host/endpoint"
	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/schedule"
	"postrider/internal/units"
	"postrider/node"
)

var errEmpty = errors.New("must not be empty")

// notEmpty keeps an unset shell variable from silently turning off encryption, a token or PostgreSQL.
func notEmpty(value string) error {
	if value == "" {
		return errEmpty
	}
	return nil
}

func optionalName(name string) error {
	if name == "" {
		return nil
	}
	return record.CheckName(name)
}

// setIf returns a parser that stores whether the value is choice.
func setIf(choice string, chosen *bool) func(string) error {
	return func(value string) error {
		*chosen = value == choice
		return nil
	}
}

// CheckAddr checks an address to listen on.
func CheckAddr(addr string) error {
	_, port, err := net.SplitHostPort(addr)
	if err != nil {
		return cmp.Or(notEmpty(addr), fmt.Errorf("%q is not host:port", addr))
	}
	if _, err := strconv.ParseUint(port, 10, 16); err != nil {
		return fmt.Errorf("%q is not a valid port", port)
	}
	return nil
}

func (s *Settings) parseListen(addr string) error {
	if addr == "off" {
		s.Listen = ""
		return nil
	}
	return CheckAddr(addr)
}

// checkKeepAlive refuses 0, which means "off" in MQTT but would select the default.
func checkKeepAlive(d time.Duration) error {
	if d == 0 {
		return errors.New("pings cannot be turned off; use a long interval, such as 20m")
	}
	return mqtt.CheckKeepAlive(d)
}

func checkFilter(filter string) error {
	if err := record.CheckFilter(filter); err != nil {
		return cmdkit.WithHint(fmt.Errorf("filter %w", err), "write a filter like 'sensors/+/temperature'")
	}
	return nil
}

// splitList splits at commas and white space. Taken as one pattern, "pay, refund" would match neither tool.
func splitList(value string) []string { return strings.Fields(strings.ReplaceAll(value, ",", " ")) }

// patternParser returns the parser of a flag that lists patterns of tools.
func patternParser(patterns *[]string) func(string) error {
	return func(value string) error {
		parts := splitList(value)
		for _, pattern := range parts {
			if err := glob.Check(pattern); err != nil {
				return fmt.Errorf("%.80q: %w", value, err)
			}
			if !slices.Contains(*patterns, pattern) {
				*patterns = append(*patterns, pattern)
			}
		}
		return notEmpty(strings.Join(parts, ""))
	}
}

// headerParser returns the parser of --tool-header or --agent-header. No tool inherits the variables that hold the
// secrets of other tools and of agents.
func (s *Settings) headerParser(receiver string, specs *[]string, rules *endpoint.HeaderRules) func(string) error {
	return func(value string) error {
		rule, err := endpoint.ParseHeaderRule(value)
		if err != nil {
			return err
		}
		if rule.Warning != nil {
			s.Logger.Warn("problem in a header", "flag", receiver+"-header", "err", rule.Warning)
		}

		// A replay may have only some of the node's agents.
		if unused := glob.Unused(rule.Patterns, httpNames(*specs)); len(unused) > 0 && s.command != Replay {
			return cmdkit.WithHint(fmt.Errorf("%s matches no %s of kind http", strings.Join(unused, ","), receiver),
				"the headers of an MCP server or a model belong in its file")
		}

		*rules = append(*rules, rule)
		s.ToolOptions.HiddenEnv = append(s.ToolOptions.HiddenEnv, rule.Variables...)
		return nil
	}
}

// httpNames returns the names of the agents or tools of kind http. It includes malformed values, which are reported later.
func httpNames(specs []string) (names []string) {
	for i, name := range cmdkit.SpecNames(specs) {
		if _, kindName, _, err := agenthost.ParseSpec(specs[i]); err != nil || kindName == "http" {
			names = append(names, name)
		}
	}
	return names
}

func (s *Settings) parseSubscription(value string) error {
	rule, err := ingress.ParseRule(value)
	s.Messaging.Subscriptions = append(s.Messaging.Subscriptions, node.Subscription(rule))
	return err
}

// parseRetained splits at the last =, so a filter that contains one needs an explicit =true.
func (s *Settings) parseRetained(value string) error {
	filter, choice := value, "true"
	if i := strings.LastIndexByte(value, '='); i >= 0 {
		filter, choice = value[:i], value[i+1:]
	}
	if choice != "true" && choice != "false" {
		return fmt.Errorf("%.80q is not FILTER, FILTER=true or FILTER=false", value)
	}

	state := choice == "true"
	if earlier, ok := s.Messaging.Retained[filter]; ok && earlier != state {
		return fmt.Errorf("%.80q is given as both true and false", filter)
	}
	if s.Messaging.Retained == nil {
		s.Messaging.Retained = map[string]bool{}
	}
	s.Messaging.Retained[filter] = state
	return checkFilter(filter)
}

func (s *Settings) parseRoute(value string) error {
	agent, to, ok := strings.Cut(value, "=")
	to, quality, more := strings.Cut(to, ",")
	switch err := cmp.Or(record.CheckName(agent), record.CheckName(to)); {
	case !ok:
		return fmt.Errorf("%.80q is not AGENT=NODE", value)
	case err != nil:
		return fmt.Errorf("%.80q: name %w", value, err)
	case more && quality != "best-effort":
		return fmt.Errorf("unknown option %q; only best-effort may follow the node", quality)
	case s.Routes[agent].Node != "":
		return fmt.Errorf("agent %s already has a route", agent)
	}

	if s.Routes == nil {
		s.Routes = map[string]node.Route{}
	}
	s.Routes[agent] = node.Route{Node: to, BestEffort: more}
	return nil
}

// parseSchedule splits one --schedule. Package node checks the parts.
func (s *Settings) parseSchedule(value string) error {
	rest, _ := schedule.CutZone(strings.TrimSpace(value)) // the zone has an = of its own
	_, to, _ := strings.Cut(rest, "=")
	agent, run, ok := strings.Cut(to, "/")
	if !ok {
		return cmdkit.WithHint(fmt.Errorf("%.80q is not SPEC=AGENT/RUN", value),
			"for example, --schedule '0 22 * * *=thermostat/kitchen'")
	}
	if strings.ContainsAny(run, "={}") { // any text is a valid run, so these mistakes would go unnoticed
		return cmdkit.WithHint(fmt.Errorf("the run %.80q contains = or braces", run),
			"a schedule has one fixed run; repeat the flag for more")
	}

	spec := strings.TrimSuffix(strings.TrimSpace(value), "="+to)
	s.Schedules = append(s.Schedules, node.Schedule{Spec: spec, Agent: strings.TrimSpace(agent), Run: run})
	return nil
}

// parseMaxAge splits FILTER=DURATION at the last =, because a filter may contain that character.
func (s *Settings) parseMaxAge(value string) error {
	i := strings.LastIndexByte(value, '=')
	if i < 0 {
		return cmdkit.WithHint(fmt.Errorf("%.80q is not FILTER=DURATION", value),
			"write it like --max-age 'sensors/+/temperature=30s'")
	}

	filter := strings.TrimSpace(value[:i])
	age, err := units.ParseDuration(value[i+1:])
	if err := cmp.Or(checkFilter(filter), err); err != nil {
		return err
	}
	if age < time.Millisecond {
		return fmt.Errorf("%s is below the minimum of 1ms", age)
	}

	if s.Skip.MaxAge == nil {
		s.Skip.MaxAge = map[string]time.Duration{}
	}
	s.Skip.MaxAge[filter] = min(age, cmp.Or(s.Skip.MaxAge[filter], age))
	return nil
}

// parseBacklog parses --max-backlog, which is N or N,M. It refuses a pair that looks like one number with a thousands
// separator: nobody pads a limit with zeros, and a tenant's limit above the node's would have no effect.
func (s *Settings) parseBacklog(value string) (err error) {
	var total, tenant int64
	first, second, pair := strings.Cut(cmp.Or(value, "0"), ",")
	first, second = strings.TrimSpace(first), strings.TrimSpace(second)
	if total, err = strconv.ParseInt(first, 10, 64); err == nil && pair {
		tenant, err = strconv.ParseInt(second, 10, 64)
	}

	ambiguous := fmt.Sprintf("%q is ambiguous; write %s for one limit of that many records", value, first+second)
	switch {
	case err != nil || total < 0 || tenant < 0:
		return fmt.Errorf("%q is not N or N,M, where N and M are record counts without thousands separators", value)
	case total > 0 && tenant > total:
		return fmt.Errorf("%s, or %d for a limit of %[2]d in total, or 0,%d for a limit of %[3]d for each tenant",
			ambiguous, total, tenant)
	case len(second) > 1 && tenant == 0:
		return fmt.Errorf("%s, or %d for a limit of %[2]d", ambiguous, total)
	case len(second) > 1 && second[0] == '0':
		return fmt.Errorf("%s, or %d,%d for separate limits for the node and for each tenant", ambiguous, total, tenant)
	}

	s.Limits.MaxBacklog, s.Limits.MaxTenantBacklog = total, tenant
	return nil
}

func (s *Settings) parseMaxDisk(value string) (err error) {
	if value == "" {
		return nil
	}
	if strings.EqualFold(value, "off") {
		value = "0"
	}

	r := &s.Retention
	r.MaxDisk, r.MaxDiskPercent, err = units.ParseShare(value)
	if err == nil && r.MaxDisk != 0 && r.MaxDisk < node.MinDisk {
		return fmt.Errorf("%s is below the minimum of %s; write a size with its unit, such as 2GB, or a percentage, such as 20%%",
			value, units.FormatSize(node.MinDisk))
	}
	if r.MaxDisk == 0 && r.MaxDiskPercent == 0 {
		r.MaxDisk = -1 // in node.Options, 0 is the default
	}
	return err
}
