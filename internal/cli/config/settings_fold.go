package config

import (
	"postrider/internal/postgres"
	"postrider/internal/record"
)

func (s *Settings) foldSettings() []setting {
	f := &s.fold
	return []setting{
		{name: "name", in: Fold, env: true, value: &f.Name, parse: optionalName,
			help: "fold `NAME`, stored in the database (default: the host name with a random suffix)"},
		{name: "partitions", in: Fold, env: true, value: new("0-15"),
			parse: func(v string) (err error) { f.Partitions, err = record.ParsePartitions(v); return err },
			help:  "`LIST` of partitions to consume, such as 0-3,7"},
		{name: "tenant", in: Fold, env: true, value: &f.Tenant, parse: optionalName,
			help: "consume only the events of tenant `NAME` (default: all tenants)"},
		{name: "retry-marks", in: Fold, env: true, value: &f.RetryMarks,
			help: "request a resend of every event that was replaced by a mark"},
		{name: "keep-for", in: Fold, env: true, value: &f.KeepFor,
			brief: "how long to keep events (default: forever)",
			help:  "delete events this `DURATION` after they became visible, such as 30d (default: keep them forever)"},
		{name: "postgres", in: Fold, env: true, value: &f.Postgres, parse: CheckPostgres,
			brief: "also write the events to PostgreSQL",
			help:  "also write the events to the PostgreSQL database at `URL`, such as postgres://user@host/db, or \"off\""},
	}
}

// CheckPostgres checks a value of --postgres.
func CheckPostgres(url string) error {
	if url == "" || url == "off" {
		return notEmpty(url)
	}
	return postgres.CheckURL(url)
}
