package cli

import (
	"io"

	"github.com/spf13/cobra"
)

// helpOutput is where help goes. Cobra does not look at the error of writing it.
type helpOutput struct {
	io.Writer
	err error
}

func (h *helpOutput) Write(p []byte) (int, error) {
	n, err := h.Writer.Write(p)
	if h.err == nil {
		h.err = err
	}
	return n, err
}

// helpCommand is `help`. Cobra's own takes any word for a topic and is content.
func (a *app) helpCommand(root *cobra.Command) *cobra.Command {
	return &cobra.Command{
		Use:     "help [COMMAND]",
		Short:   "Show what a command does, as --help does",
		Example: "  postrider help runs tail",
		RunE: func(_ *cobra.Command, given []string) error {
			c, rest, err := root.Find(given)
			if err == nil && len(rest) > 0 {
				err = a.noArgs(c, rest)
			}
			if err != nil {
				return err
			}
			c.InitDefaultHelpFlag()
			return c.Help()
		},
	}
}
