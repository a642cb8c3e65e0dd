package node

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"postrider/internal/test/testkit"
)

func TestBadFoldOptionIsNamedAndCreatesNothing(t *testing.T) {
	t.Parallel()
	broker := startBroker(t)
	for want, o := range map[string]FoldOptions{
		"Broker:":                  {},
		"Name:":                    {Broker: broker, Name: "a b"},
		"Tenant:":                  {Broker: broker, Tenant: "a b"},
		"Postgres:":                {Broker: broker, Postgres: "localhost"},
		"TopicRoot:":               {Broker: broker, TopicRoot: "a/#"},
		"Partitions: partition 16": {Broker: broker, Partitions: []int{0, 16}},
		"Partitions: partition -1": {Broker: broker, Partitions: []int{-1}},
		"Partitions: no partition": {Broker: broker, Partitions: []int{}},
	} {
		path := newPath(t)
		ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
		err := RunFold(ctx, path, o)
		cancel()
		if _, ok := errors.AsType[*OptionError](err); !ok || !strings.HasPrefix(err.Error(), "option "+want) {
			t.Errorf("got %v, want option %s", err, want)
		}
		if files, err := os.ReadDir(filepath.Dir(path)); err != nil || len(files) > 0 {
			t.Errorf("%s: created %v: %v", want, files, err)
		}
	}
}
