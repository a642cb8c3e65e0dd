//go:build faults

package e2e

import (
	"bufio"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// misbehavior is what a lineService does with a command instead of performing and answering it. The log has it as a prefix
// of the command.
type misbehavior string

const (
	dropRequest misbehavior = "dropped"    // closes the connection without acting
	dropAnswer  misbehavior = "unanswered" // acts, and closes the connection
	answerBusy  misbehavior = "busy"       // reports that it has not acted

	// hangRequest answers only after the next request. That is the worst moment for the caller to continue, if it still lives.
	hangRequest misbehavior = "hung"
)

// lineService simulates equipment that the app's tools reach over TCP. A connection carries one line, with a command and a
// number. The answer is the command's position in the log.
//
// It serves one connection at a time, so the log has the order in which the tools connected, however slow the test is.
type lineService struct {
	name, addr string
	log        *observationLog
	latency    time.Duration

	hung       net.Conn // these two belong to the service's goroutine
	hungAnswer int

	mu     sync.Mutex
	faults map[string]misbehavior // by command
}

func startLineService(t *testing.T, log *observationLog, name string, latency time.Duration) *lineService {
	s := &lineService{name: name, addr: mqtttest.Port(t), log: log, latency: latency}
	listener, err := net.Listen("tcp", s.addr)
	if err != nil {
		t.Fatal(err)
	}

	var server sync.WaitGroup
	server.Go(func() {
		defer s.answerHung()
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			s.serve(conn)
		}
	})
	t.Cleanup(func() {
		listener.Close()
		server.Wait()
	})
	return s
}

// misbehave replaces the service's fault.
func (s *lineService) misbehave(how misbehavior, commands ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.faults = map[string]misbehavior{}
	for _, command := range commands {
		s.faults[command] = how
	}
}

func (s *lineService) repair() { s.misbehave("") }

func (s *lineService) faultOf(command string) misbehavior {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.faults[command]
}

func (s *lineService) serve(conn net.Conn) {
	var command string
	var number int
	conn.SetDeadline(time.Now().Add(testkit.Timeout))
	if _, err := fmt.Fscanln(bufio.NewReader(conn), &command, &number); err != nil {
		conn.Close() // the caller was killed
		return
	}
	s.answerHung()

	how := s.faultOf(command)
	if how != "" {
		s.log.add(s.name, string(how)+" "+command, number)
	}

	switch how {
	case hangRequest:
		s.hung, s.hungAnswer = conn, s.log.add(s.name, command, number)
		return
	case dropRequest:
	case dropAnswer:
		s.log.add(s.name, command, number)
	case answerBusy:
		fmt.Fprintln(conn, "busy")
	default:
		answer := s.log.add(s.name, command, number)
		<-time.After(s.latency) // gives calls the time to overlap
		fmt.Fprintln(conn, answer)
	}
	conn.Close()
}

func (s *lineService) answerHung() {
	if s.hung != nil {
		fmt.Fprintln(s.hung, s.hungAnswer)
		s.hung.Close()
		s.hung = nil
	}
}

// misbehaved selects the requests that the service has treated in that way.
func (list observations) misbehaved(service string, how misbehavior) observations {
	return list.from(service).where(func(o observation) bool { return strings.HasPrefix(o.action, string(how)+" ") })
}
