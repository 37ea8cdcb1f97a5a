import { expect, test } from "vitest";

import { hideConnectionDetails } from "./dependency.ts";

test.for([
  ["connect ECONNREFUSED 10.0.0.5:5432", "connect ECONNREFUSED …"],
  ["connect ENETUNREACH fd00::5:5432 - Local (:::0); retrying", "connect ENETUNREACH …; retrying"],
  ["connect ENOENT /run/postgresql/.s.PGSQL.5432", "connect ENOENT …"],
  [
    "Fetching failed at PostgreSQL at db.internal:5432: getaddrinfo ENOTFOUND db.internal",
    "Fetching failed at PostgreSQL at …: getaddrinfo ENOTFOUND …",
  ],
  ["PostgreSQL at db.internal is not connected yet", "PostgreSQL at … is not connected yet"],
  ['password authentication failed for user "app"', 'password authentication failed for user "…"'],
  ['too many connections for role "app"', 'too many connections for role "…"'],
  [
    'no pg_hba.conf entry for host "10.0.0.9", user "app", database "shop", no encryption',
    'no pg_hba.conf entry for host "…", user "…", database "…", no encryption',
  ],
  [
    "Hostname/IP does not match certificate's altnames: Host: db. is not in the cert's altnames: DNS:db.internal",
    "Hostname/IP does not match certificate's altnames: …",
  ],
])("/readyz keeps only the cause of: %s", ([error, shown]) => {
  expect(hideConnectionDetails({ ready: false, reasons: [error] })).toEqual({
    ready: false,
    reasons: [shown],
  });
});
