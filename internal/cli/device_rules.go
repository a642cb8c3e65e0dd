package cli

import (
	"github.com/spf13/cobra"

	"postrider/internal/device"
)

// deviceRulesCommand is hidden, because only the SDKs run it.
func (a *app) deviceRulesCommand() *cobra.Command {
	return &cobra.Command{
		Use:    "device-rules",
		Short:  "Run the rules of devices for the Sim of an SDK",
		Hidden: true,
		Args:   a.noArgs,
		RunE:   func(c *cobra.Command, _ []string) error { return device.ServeSim(c.Context(), a.Stdin, a.Stdout) },
	}
}
