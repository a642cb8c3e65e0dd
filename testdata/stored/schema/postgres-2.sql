-- Version 2 of the PostgreSQL schema.
CREATE SCHEMA postrider;

CREATE TABLE postrider.schema_version (
  version     integer PRIMARY KEY,
  horizon     timestamptz CONSTRAINT horizon_is_in_the_past CHECK (horizon <= clock_timestamp()));
INSERT INTO postrider.schema_version VALUES (2);

CREATE TABLE postrider.partitions (
  tenant      text NOT NULL,
  partition   integer NOT NULL,
  owner       text NOT NULL,
  token       bigint NOT NULL,
  cursor      text NOT NULL,
  witnesses   json NOT NULL DEFAULT '[]',
  PRIMARY KEY (tenant, partition));

CREATE TABLE postrider.missing (
  tenant      text COLLATE "C" NOT NULL,
  node        text COLLATE "C" NOT NULL,
  run         text COLLATE "C" NOT NULL,
  branch      text COLLATE "C" NOT NULL,
  from_lsn    bigint NOT NULL,
  to_lsn      bigint NOT NULL,
  partition   integer NOT NULL,
  expected    bigint NOT NULL,
  missing     bigint NOT NULL,
  accepted    boolean NOT NULL DEFAULT false,
  exact       boolean NOT NULL DEFAULT true,
  PRIMARY KEY (run, node, tenant, branch, from_lsn));
CREATE INDEX missing_unaccepted ON postrider.missing (partition) WHERE NOT accepted;

CREATE TABLE postrider.events (
  tenant      text COLLATE "C" NOT NULL,
  node        text COLLATE "C" NOT NULL,
  database    text NOT NULL,
  run         text COLLATE "C" NOT NULL,
  branch      text COLLATE "C" NOT NULL,
  lsn         bigint NOT NULL,
  step        bigint NOT NULL,
  type        text NOT NULL,
  subject     text NOT NULL,
  time        timestamptz NOT NULL,
  correlation text NOT NULL,
  data        json NOT NULL,
  PRIMARY KEY (run, node, tenant, branch, lsn));
CREATE INDEX events_time ON postrider.events (time);
