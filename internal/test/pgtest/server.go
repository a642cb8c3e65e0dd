// Package pgtest runs private PostgreSQL servers for tests and benchmarks. A server listens only on a reserved loopback port,
// requires a password, and keeps its files in a temporary directory. It does not use the system's cluster.
package pgtest

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"runtime"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"

	"postrider/internal/freeport"
	"postrider/internal/test/testkit"
)

// User is the name of a server's superuser.
const User = "postgres"

// Server is a PostgreSQL server. Stop, Kill, Restart and Close must not be called concurrently.
type Server struct {
	Addr     string // host and port; stays the same across restarts
	Password string // of User

	bin, dir  string
	owner     *syscall.Credential // nil unless the test runs as root, which PostgreSQL refuses
	settings  []string
	release   func()
	databases atomic.Int64

	process *os.Process // nil while the server is down
	exited  chan struct{}
	killed  bool
}

// Start starts a server that is removed when the test ends. Each setting has the form name=value. The test fails if PostgreSQL
// is not installed.
func Start(t testing.TB, settings ...string) *Server {
	t.Helper()
	s, err := New(settings...)
	must(t, err)
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// New is Start for a server that several tests share. The caller must call Close.
func New(settings ...string) (*Server, error) {
	s := &Server{Password: rand.Text(), settings: settings, release: func() {}}
	err := s.create()
	if err == nil {
		err = s.start()
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("start PostgreSQL: %w", err), s.Close())
	}
	return s, nil
}

// Installed reports whether the server's programs can be found.
func Installed() bool {
	_, err := findPrograms()
	return err == nil
}

// findPrograms returns the directory of Debian's newest PostgreSQL, or else of the one in PATH.
func findPrograms() (dir string, err error) {
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb") // the pattern is valid
	newest := 0.0
	for _, path := range found {
		if version, _ := strconv.ParseFloat(filepath.Base(filepath.Dir(filepath.Dir(path))), 64); version > newest {
			newest, dir = version, filepath.Dir(path)
		}
	}
	if dir != "" {
		return dir, nil
	}
	path, err := exec.LookPath("initdb")
	if err != nil {
		return "", fmt.Errorf("install the package postgresql: %w", err)
	}
	path, err = filepath.EvalSymlinks(path)
	return filepath.Dir(path), err
}

func (s *Server) create() (err error) {
	if s.bin, err = findPrograms(); err != nil {
		return err
	}
	addr, release, err := freeport.Reserve()
	if err != nil {
		return err
	}
	s.Addr, s.release = addr, release
	if s.dir, err = os.MkdirTemp("", "pgtest"); err != nil {
		return err
	}
	passwordFile := filepath.Join(s.dir, "password")
	if err := os.WriteFile(passwordFile, []byte(s.Password), 0o600); err != nil {
		return err
	}
	if os.Geteuid() == 0 {
		u, err := user.Lookup("postgres")
		if err != nil {
			return fmt.Errorf("PostgreSQL does not run as root: %w", err)
		}
		uid, uidErr := strconv.Atoi(u.Uid)
		gid, gidErr := strconv.Atoi(u.Gid)
		if err := cmp.Or(uidErr, gidErr, os.Chown(s.dir, uid, gid), os.Chown(passwordFile, uid, gid)); err != nil {
			return err
		}
		s.owner = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
	}
	out, err := s.command("initdb", "-D", "data", "-U", User, "--pwfile", passwordFile, "-A", "scram-sha-256", "-E", "UTF8", "--locale", "C", "--no-sync").CombinedOutput()
	if err != nil {
		return fmt.Errorf("initdb: %w\n%s", err, out)
	}
	return nil
}

// command prepares one of PostgreSQL's programs, without the test's PG* variables.
func (s *Server) command(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(filepath.Join(s.bin, program), args...)
	cmd.Dir, cmd.Env = s.dir, []string{"PATH=" + os.Getenv("PATH"), "LC_ALL=C", "TZ=UTC"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: s.owner}
	return cmd
}

// start returns when the server accepts connections.
func (s *Server) start() error {
	host, port, _ := net.SplitHostPort(s.Addr)
	args := []string{"-D", "data", "-h", host, "-p", port, "-k", "", "-c", "dynamic_shared_memory_type=mmap"}
	for _, setting := range s.settings {
		args = append(args, "-c", setting)
	}
	log, err := os.OpenFile(filepath.Join(s.dir, "log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := s.command("postgres", args...)
	cmd.Stdout, cmd.Stderr = log, log
	quitWithParent(cmd.SysProcAttr)
	started, exited := make(chan error), make(chan struct{})
	go func() {
		defer close(exited)
		runtime.LockOSThread() // Linux sends the parent-death signal when the starting thread ends
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		if started <- err; err == nil {
			_ = cmd.Wait() // a server that was killed has no useful status
		}
	}()
	if err := <-started; err != nil {
		return err
	}
	s.process, s.exited, s.killed = cmd.Process, exited, false
	return s.awaitReady()
}

func (s *Server) awaitReady() error {
	ctx, cancel := context.WithTimeout(context.Background(), testkit.Timeout)
	defer cancel()
	for {
		err := s.Database("postgres").exec(ctx, "SELECT 1")
		if err == nil {
			return nil
		}
		select {
		case <-s.exited:
			return fmt.Errorf("the server exited:\n%s", s.Log())
		default:
		}
		if !pause(ctx) {
			return fmt.Errorf("the server is not ready: %w\n%s", err, s.Log())
		}
	}
}

// Log returns what the server has logged since it was created.
func (s *Server) Log() string {
	b, err := os.ReadFile(filepath.Join(s.dir, "log"))
	if err != nil {
		return err.Error()
	}
	return string(b)
}

// Stop disconnects all clients and shuts the server down cleanly.
func (s *Server) Stop(t testing.TB) {
	t.Helper()
	must(t, s.stop(syscall.SIGINT))
}

// Kill ends the server and all its processes with SIGKILL. It requires Linux.
func (s *Server) Kill(t testing.TB) {
	t.Helper()
	must(t, s.kill())
}

// Restart starts a server that was stopped or killed, and returns when it has recovered.
func (s *Server) Restart(t testing.TB) {
	t.Helper()
	if s.process != nil {
		t.Fatal("PostgreSQL is still running")
	}
	must(t, s.start())
}

// Close ends the server and deletes its files.
func (s *Server) Close() (err error) {
	if s.killed { // only the next start frees the shared memory of a killed server
		err = s.start()
	}
	err = errors.Join(err, s.stop(syscall.SIGQUIT), os.RemoveAll(s.dir))
	s.release()
	return err
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
