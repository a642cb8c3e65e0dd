// Follow prints the change feed of a fold database until it is interrupted. Usage: follow FOLD_DB [CURSOR]
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"

	"postrider/fold"
)

func main() {
	flag.Parse()
	if err := follow(flag.Arg(0), fold.Cursor(flag.Arg(1))); err != nil {
		log.Fatal(err)
	}
}

func follow(path string, after fold.Cursor) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	var o fold.Options
	o.Store.ReadOnly = true
	f, err := fold.Open(ctx, path, o)
	if err != nil {
		return err
	}
	defer f.Close()
	err = f.Follow(ctx, after, func(changes []fold.Change) error {
		for _, c := range changes {
			switch c.Op {
			case fold.Append:
				fmt.Printf("%s append %s %d %s %s\n", c.Cursor, c.Run, c.LSN, c.Type, c.Data)
			case fold.Retract:
				fmt.Printf("%s retract %s %d to %d\n", c.Cursor, c.Run, c.LSN, c.ToLSN)
			}
		}
		return nil
	})
	if ctx.Err() != nil { // interrupted
		return nil
	}
	return err
}
