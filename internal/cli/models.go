package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"postrider/internal/host/llm"
)

// hostModel creates an agent of kind llm from its file.
func hostModel(name, path string, o llm.Options) (*llm.Agent, error) {
	f, err := llm.Load(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, withHint(usagef("agent %s: %w", name, err), "check the path, or create an agent file with postrider init DIR --lang llm")
	}
	var model *llm.Agent
	if err == nil {
		model, err = llm.New(name, f, o)
	}
	if err != nil {
		return nil, withHint(usagef("agent %s: %w", name, err), "docs/reference/llm.md describes the agent file, its key and its tools")
	}
	return model, nil
}

// checkModel checks the file, the key, the tools and the model of an agent of kind llm.
func checkModel(ctx context.Context, d doctorFlags, name, path string) finding {
	check := "agent " + name
	model, err := hostModel(name, path, llm.Options{Tools: d.tools, Topics: d.Topics})
	if err != nil {
		return failedCheck(check, err)
	}
	defer model.Close(ctx)
	ctx, cancel := context.WithTimeout(ctx, d.StepTimeout)
	defer cancel()
	start := time.Now()
	tools, problem := model.Check(ctx)
	switch {
	case problem == nil:
		return finding{check, stateOK, fmt.Sprintf("the model responded in %s; tools offered: %d", time.Since(start).Truncate(time.Millisecond)+time.Millisecond, tools), ""}
	case problem.Fatal:
		return finding{check, stateFail, problem.Text, problem.Hint}
	}
	return finding{check, stateWarn, problem.Text, problem.Hint}
}
