package setup

import (
	"context"
	"database/sql"
	"fmt"
	"strings"

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// maxTopic is how many bytes of a topic are kept.
const maxTopic = 256

// Count is what a rule has matched. Times are in microseconds since 1970.
type Count struct {
	Messages         int64
	Duplicates, Dead int64 // parts of Messages
	LastTopic        string
	LastUS           int64
	SinceUS          int64 // when the count began; set only by ReadCounts
}

// Counts holds counts by Rule.Key.
type Counts map[string]Count

const (
	skippedPrefix  = "skipped "
	retainedPrefix = "retained "
)

// SkippedKey names the count of the starts that a rule has skipped.
func SkippedKey(key string) string { return skippedPrefix + key }

// RetainedKey names the count of the retained messages that a rule has ignored.
func RetainedKey(key string) string { return retainedPrefix + key }

// Add counts one message.
func (all Counts) Add(key, topic string, outcome record.Outcome, atUS int64) {
	c := all[key]
	c.Messages, c.LastTopic, c.LastUS = c.Messages+1, topic, atUS
	switch outcome {
	case record.Duplicate:
		c.Duplicates++
	case record.DeadInput, record.Conflict:
		c.Dead++
	case record.Skipped:
		all.Add(SkippedKey(key), topic, "", atUS)
	default:
	}
	all[key] = c
}

// Store adds the counts to the stored ones.
func (all Counts) Store(ctx context.Context, tx *sqlite.Tx) error {
	for key, c := range all {
		_, _, err := tx.Exec(ctx, `INSERT INTO rule_count (rule, since_us, messages, duplicates, dead, last_us, last_topic)
			VALUES (?1, ?5, ?2, ?3, ?4, ?5, ?6)
			ON CONFLICT DO UPDATE SET
				messages = messages + ?2, duplicates = duplicates + ?3, dead = dead + ?4, last_us = ?5, last_topic = ?6`,
			key, c.Messages, c.Duplicates, c.Dead, c.LastUS, record.Truncate(c.LastTopic, maxTopic))
		if err != nil {
			return fmt.Errorf("count the messages of a rule: %w", err)
		}
	}
	return nil
}

// ReadCounts returns the stored counts.
func ReadCounts(ctx context.Context, from sqlite.Querier) (Counts, error) {
	all := Counts{}
	const query = "SELECT rule, since_us, messages, duplicates, dead, last_us, last_topic FROM rule_count WHERE rule > ''"
	err := sqlite.EachRow(ctx, from, "read the counts of the rules", query, nil, func(rows *sql.Rows) error {
		var key string
		var c Count
		err := rows.Scan(&key, &c.SinceUS, &c.Messages, &c.Duplicates, &c.Dead, &c.LastUS, &c.LastTopic)
		all[key] = c
		return err
	})
	return all, err
}

// CountNeverMatched returns the number of subscription rules that have not matched a message.
func CountNeverMatched(ctx context.Context, store *sqlite.Store) (n int64, err error) {
	const query = "SELECT count(*) FROM rule_count WHERE rule > ?1 AND rule < ?1 || '!' AND messages = 0"
	if err := store.Get(ctx, query, []any{Subscribe}, &n); err != nil {
		return 0, fmt.Errorf("count the rules that never matched: %w", err)
	}
	return n, nil
}

// register starts the counts of new rules, and deletes those of the rules that are gone.
func register(ctx context.Context, tx *sqlite.Tx, rules []Rule) error {
	stored, err := ReadCounts(ctx, tx)
	if err != nil {
		return err
	}

	keys := make(map[string]bool, len(rules))
	for _, r := range rules {
		keys[r.Key()] = true
		const query = "INSERT INTO rule_count (rule, since_us) VALUES (?, ?) ON CONFLICT DO NOTHING"
		if _, _, err := tx.Exec(ctx, query, r.Key(), tx.WallUS); err != nil {
			return err
		}
	}

	for key := range stored {
		if keys[strings.TrimPrefix(key, skippedPrefix)] || keys[strings.TrimPrefix(key, retainedPrefix)] {
			continue
		}
		if _, _, err := tx.Exec(ctx, "DELETE FROM rule_count WHERE rule = ?", key); err != nil {
			return err
		}
	}
	return nil
}
