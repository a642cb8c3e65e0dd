package scenariotest

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"postrider/durable"
)

type (
	workflow = durable.Workflow
	none     = *struct{} // null in JSON
)

// logFunc logs that a tool or a function has run, and returns how often it has, including this time.
type logFunc func(line string) int

type order struct {
	ID       string `json:"id"`
	Customer string `json:"customer"`
	Cents    int    `json:"cents"`
}

// orderArgs has the arguments of Python's tools, so that the journals have the same checksums.
type orderArgs struct {
	Order order `json:"o"`
	Cents int   `json:"cents,omitempty"`
}

type echoArgs struct {
	Value json.RawMessage `json:"value"`
}

type decision struct {
	OK bool `json:"ok"`
}

// shop is the twin of testdata/sdk/python/shop.py.
type shop struct {
	version int
	log     logFunc

	reserve, release, refund, ship, notify, fraud, stock, payout, charge durable.Tool[orderArgs, string]

	price durable.Tool[orderArgs, int]
	echo  durable.Tool[echoArgs, json.RawMessage]
}

func newShop(version int, log logFunc) durable.App {
	s := &shop{version: version, log: log}
	s.reserve, s.release, s.refund = s.tool("reserve"), s.tool("release"), s.tool("refund")
	s.ship, s.notify, s.fraud = s.tool("ship"), s.tool("notify"), s.tool("fraud")
	s.stock, s.payout = s.tool("stock").Idempotent(), s.tool("payout").Approve()
	s.price = durable.NewTool("price", func(_ context.Context, a orderArgs) (int, error) {
		return a.Order.Cents, s.act("price", a.Order)
	})
	s.charge = durable.NewTool("charge", func(_ context.Context, a orderArgs) (string, error) {
		return fmt.Sprint("charged ", a.Cents), s.act("charge", a.Order)
	})
	s.echo = durable.NewTool("echo", func(_ context.Context, a echoArgs) (json.RawMessage, error) {
		log("echo")
		return a.Value, nil
	})

	pay := durable.NewWorkflow("pay", s.pay)
	return durable.App{
		s.reserve, s.release, s.refund, s.ship, s.notify, s.fraud, s.stock, s.payout, s.price, s.charge, s.echo,
		pay, durable.NewWorkflow("order", s.order), durable.NewWorkflow("forget", s.forget),
		durable.NewWorkflow("valve", valve), durable.NewWorkflow("rent", s.rent), durable.NewWorkflow("impatient", impatient),
		durable.NewWorkflow("branches", s.branches), durable.NewWorkflow("quiz", quiz), durable.NewWorkflow("late", late),
		durable.NewWorkflow("buggy", s.buggy), durable.NewWorkflow("draw", s.draw), durable.NewWorkflow("total", total),
		durable.NewWorkflow("mirror", s.mirror), credit(), light(), s.meter(),

		durable.NewWorkflow("parent", func(w *workflow, o order) (map[string]string, error) {
			result, err := pay.Child(w, o.ID+"-child", o, durable.Forever)
			return map[string]string{"child": result}, err
		}),
		durable.NewWorkflow("persist", func(w *workflow, o order) (string, error) {
			return s.ship.Retry(2, 50*time.Millisecond).Call(w, orderArgs{Order: o})
		}),
	}
}

// act fails for an order whose ID has "refuse-TOOL" or "lose-TOOL", and with "-once" only the first time.
func (s *shop) act(tool string, o order) error {
	switch first := s.log(tool+" "+o.ID) == 1; {
	case !first && strings.Contains(o.ID, "-"+tool+"-once"):
	case strings.Contains(o.ID, "refuse-"+tool):
		return durable.Fail("%s refused", tool)
	case strings.Contains(o.ID, "lose-"+tool):
		return errors.New("read timed out")
	}
	return nil
}

func (s *shop) tool(name string) durable.Tool[orderArgs, string] {
	return durable.NewTool(name, func(_ context.Context, a orderArgs) (string, error) {
		return name + " done", s.act(name, a.Order)
	})
}

// gather runs each function in a branch, and waits for all of them.
func gather(w *workflow, branches ...func() (any, error)) ([]any, error) {
	var futures []*durable.Future[any]
	for _, f := range branches {
		futures = append(futures, durable.Go(w, f))
	}

	results := make([]any, len(futures))
	var failure error
	for i, f := range futures {
		var err error
		if results[i], err = f.Wait(); err != nil && (failure == nil || errors.Is(err, durable.ErrUncertain)) {
			failure = err
		}
	}
	return results, failure
}

func (s *shop) order(w *workflow, o order) (string, error) {
	args := orderArgs{Order: o}
	results, err := gather(w,
		func() (any, error) { return s.price.Call(w, args) },
		func() (any, error) { return s.stock.Call(w, args) },
		func() (any, error) { return s.fraud.Call(w, args) })
	if err != nil {
		return "", err
	}

	cents := results[0].(int)
	check := durable.Command{Agent: "credit", Run: o.Customer, Type: "check", Data: cents}
	if ok, err := durable.Ask[bool](w, check, time.Hour); !ok {
		return "", cmp.Or(err, durable.Fail("no credit"))
	}

	if err := s.reserveUntilUndone(w, o); err != nil {
		return "", err
	}
	if s.version == 2 || s.version == 3 && w.Changed("notify") {
		if _, err := s.notify.Call(w, args); err != nil {
			return "", err
		}
	}

	if _, err := s.charge.Call(w, orderArgs{o, cents}); err != nil {
		return "", err
	}
	s.refund.Undo(w, args)

	if d, err := durable.Receive[decision](w, "decision", 24*time.Hour); !d.OK {
		return "", cmp.Or(err, durable.Fail("refused"))
	}
	return s.ship.Call(w, args)
}

func (s *shop) reserveUntilUndone(w *workflow, o order) error {
	_, err := s.reserve.Call(w, orderArgs{Order: o})
	if err == nil {
		s.release.Undo(w, orderArgs{Order: o})
	}
	return err
}

func (s *shop) pay(w *workflow, o order) (string, error) {
	if err := s.reserveUntilUndone(w, o); err != nil {
		return "", err
	}
	if strings.Contains(o.ID, "hurry") {
		return s.payout.Within(200*time.Millisecond).Call(w, orderArgs{Order: o})
	}
	return s.payout.Call(w, orderArgs{Order: o})
}

func (s *shop) forget(w *workflow, o order) (string, error) {
	durable.Go(w, func() (string, error) { return s.notify.Call(w, orderArgs{Order: o}) })
	return "sent", nil
}

func valve(w *workflow, d string) (none, error) {
	w.Publish(durable.Message{Topic: "valve/set", Payload: "open"})
	defer w.Publish(durable.Message{Topic: "valve/set", Payload: "closed"})
	return nil, w.Sleep(duration(d))
}

func (s *shop) rent(w *workflow, o order) (none, error) {
	w.Undo().Send(durable.Command{Agent: "credit", Run: o.Customer, Type: "return", Data: o.Cents})
	check := durable.Command{Agent: "credit", Run: o.Customer, Type: "check", Data: o.Cents}
	if _, err := durable.Ask[bool](w, check, time.Hour); err != nil {
		return nil, err
	}
	if err := s.reserveUntilUndone(w, o); err != nil {
		return nil, err
	}

	lock := map[string]string{"state": "open"}
	w.Publish(durable.Message{Topic: "locker/set", Payload: lock})
	lock["state"] = "closed"
	w.Undo().Publish(durable.Message{Topic: "locker/set", Payload: lock, ExpiresIn: time.Hour})
	lock["state"] = "changed too late"

	if ok, err := durable.Receive[bool](w, "decision", durable.Forever); !ok {
		return nil, cmp.Or(err, durable.Fail("refused"))
	}
	return nil, nil
}

func await(w *workflow, typ string) error {
	_, err := durable.Receive[any](w, typ, durable.Forever)
	return err
}

func impatient(w *workflow, _ none) (string, error) {
	_, err := durable.Receive[any](w, "decision", 100*time.Millisecond)
	if errors.Is(err, durable.ErrTimeout) {
		return err.Error(), nil
	}
	return "decided", err
}

func (s *shop) branches(w *workflow, o order) (none, error) {
	branch := func(name string) func() (any, error) {
		return func() (any, error) {
			defer w.Emit("left", name)
			return nil, await(w, name)
		}
	}

	if err := s.reserveUntilUndone(w, o); err != nil {
		return nil, err
	}
	_, err := gather(w, branch("a"), branch("b"))
	return nil, err
}

func quiz(w *workflow, _ none) (string, error) {
	if err := await(w, "go"); err != nil {
		return "", err
	}

	type answer struct {
		Question int    `json:"question"`
		Text     string `json:"text"`
	}
	var got answer
	_, err := durable.Select(w, durable.Forever, durable.Case("answer", &got, func(a answer) bool { return a.Question == 2 }))
	return got.Text, err
}

func late(w *workflow, _ none) (bool, error) {
	if err := await(w, "go"); err != nil {
		return false, err
	}
	d, err := durable.Receive[decision](w, "decision", durable.Forever)
	return d.OK, err
}

func (s *shop) buggy(w *workflow, o order) (int, error) {
	if err := s.reserveUntilUndone(w, o); err != nil {
		return 0, err
	}
	reading, err := durable.Receive[map[string]int](w, "reading", durable.Forever)
	if err == nil && s.version == 1 {
		panic("celsius")
	}
	return reading["degrees"], err
}

func (s *shop) draw(w *workflow, _ none) (numbers []int, _ error) {
	for i := range 3 {
		if i == 2 {
			if err := await(w, "go"); err != nil {
				return nil, err
			}
		}

		n, err := durable.Run(w, "number", "a", func(_ context.Context, name string) (int, error) {
			return s.log("draw " + name), nil
		})
		if err != nil {
			return nil, err
		}
		numbers = append(numbers, n)
	}
	return numbers, nil
}

func total(w *workflow, sum int) (int, error) {
	if err := await(w, "go"); err != nil {
		return 0, err
	}
	n, err := durable.Receive[int](w, "add", durable.Forever)
	if n == 0 {
		return sum, err
	}
	return 0, w.Restart(sum + n)
}

func (s *shop) mirror(w *workflow, value json.RawMessage) ([]json.RawMessage, error) {
	echoed, err := s.echo.Call(w, echoArgs{value})
	if err != nil {
		return nil, err
	}
	return []json.RawMessage{value, echoed}, await(w, "go")
}

func credit() durable.Declaration {
	type state struct {
		Used int `json:"used"`
	}
	return durable.NewAgent("credit",
		durable.OnAsk("check", func(c *state, _ *durable.Step, cents int) (bool, error) {
			if c.Used += cents; cents < 0 {
				return false, durable.Fail("negative amount")
			}
			return c.Used <= 5000, nil
		}),
		durable.On("return", func(c *state, _ *durable.Step, cents int) error {
			c.Used -= cents
			return nil
		}),
	).Pure()
}

func light() durable.Declaration {
	type state struct {
		Visits int      `json:"visits"`
		Rooms  []string `json:"rooms"`
	}
	type motion struct {
		Occupancy bool `json:"occupancy"`
	}
	onMotion := func(l *state, s *durable.Step, m motion) error {
		if m.Occupancy {
			l.Visits, l.Rooms = l.Visits+1, append(l.Rooms, s.Topic)
			s.Publish(durable.Message{Topic: "hall/lamp/set", Payload: object{"state": "ON"}, ExpiresIn: 30 * time.Second})
			s.Timer("off", time.Hour, nil)
		}
		return nil
	}

	return durable.NewAgent("light",
		durable.OnTopic(durable.Topic{Filter: "hall/motion/+"}, onMotion),
		durable.OnTopic(durable.Topic{Filter: "hall/+/east"}, onMotion),
		durable.On("hurry", func(_ *state, s *durable.Step, _ none) error {
			s.Timer("off", 100*time.Millisecond, nil)
			return nil
		}),
		durable.On("off", func(_ *state, s *durable.Step, _ none) error {
			s.Publish(durable.Message{Topic: "hall/lamp/set", Payload: object{"state": "OFF"}})
			return nil
		}),
	).Pure()
}

func (s *shop) meter() durable.Declaration {
	type state struct {
		Last float64 `json:"last"`
	}
	return durable.NewAgent("meter",
		durable.OnTopic(durable.Topic{Filter: "meters/+/watts", Run: "meter-{1}"},
			func(m *state, _ *durable.Step, watts float64) error {
				m.Last = watts
				return nil
			}),
		durable.On("report", func(m *state, step *durable.Step, _ none) error {
			s.echo.Request(step, echoArgs{encode(m.Last)})
			return nil
		}),
		durable.OnResult(s.echo, func(_ *state, step *durable.Step, result json.RawMessage, _ error) error {
			step.Emit("reported", result)
			step.Done()
			return nil
		}),
	)
}
