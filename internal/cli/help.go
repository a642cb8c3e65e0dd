package cli

import (
	"io"

	"github.com/spf13/cobra"
)

// helpOutput is the writer for help text. It records the first write error, which cobra ignores.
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

// helpCommand returns the help command. It replaces cobra's, which exits successfully even for an unknown command.
func (a *app) helpCommand(root *cobra.Command) *cobra.Command {
	return &cobra.Command{
		Use:     "help [COMMAND]",
		Short:   "Show help for a command",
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
