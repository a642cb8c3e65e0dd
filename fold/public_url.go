package fold

import (
	"context"

	"postrider/internal/sqlite"
)

// storePublicURL stores the URL in a node's latest state, or deletes the stored one if url is empty. control.ParseBirth
// has validated it. An unchanged URL writes no page.
func storePublicURL(ctx context.Context, tx *sqlite.Tx, node int64, url string) error {
	if url == "" {
		_, _, err := tx.Exec(ctx, "DELETE FROM public_url WHERE node = ?", node)
		return err
	}

	_, _, err := tx.Exec(ctx, `
		INSERT INTO public_url (node, url)
		VALUES (?1, ?2)
		ON CONFLICT DO UPDATE SET url = ?2 WHERE url <> ?2`,
		node, url)
	return err
}
