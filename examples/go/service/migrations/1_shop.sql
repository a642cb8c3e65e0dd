CREATE TABLE stock (
  item  TEXT    PRIMARY KEY,
  count INTEGER NOT NULL CHECK (count >= 0)
) STRICT;

CREATE TABLE orders (
  id    TEXT    PRIMARY KEY,
  item  TEXT    NOT NULL,
  count INTEGER NOT NULL CHECK (count > 0),
  paid  INTEGER NOT NULL DEFAULT 0
) STRICT;

INSERT INTO stock (item, count) VALUES ('lamp', 1000000);
