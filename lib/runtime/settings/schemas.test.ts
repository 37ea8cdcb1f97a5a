import { expect, test } from "vitest";

import { databaseUrl, hostPort } from "./schemas.ts";

test("hostPort requires a host and a valid port", () => {
  for (const text of ["kafka-1:9092", "[::1]:65535"]) expect(hostPort.parse(text)).toBe(text);
  for (const text of ["kafka-1", "kafka-1:65536", "kafka-1:99999", "[::1]", ":9092"])
    expect(hostPort.safeParse(text).success).toBe(false);
});

test.each([
  ["postgres://weir:hunter2#w@host/db", "percent-encode"],
  ["postgresql://weir:hunter2/w@host/db", "percent-encode"],
  ["postgres://weir:hunter2@host:port/db", "host and port"],
  ["postgres://weir:hunter2@a:5432,b:5432/db", "several hosts"],
  ["postgres://weir:hunter2@a,b/db", "several hosts"],
  ["postgres://weir:hunter2@[::1],[::2]/db", "several hosts"],
  ["postgres:///db?password=hunter2&host=a%2Cb", "several hosts"],
  ["postgres://weir:hunter2,x/y@host/db", "percent-encode"],
  ["postgres://weir:hunter2,x?y@host/db", "percent-encode"],
  ["postgres://weir:/hunter2@host/db", "percent-encode"],
  ["postgres://weir:12/hunter2@host:5432", "percent-encode"],
  ["postgres://weir:12?hunter2@host/db?sslmode=require", "percent-encode"],
  ["postgres://weir:12#hunter2@host/db", "percent-encode"],
  ["postgres://weir:a@b/hunter2@host/db", "percent-encode"],
  ["mysql://weir:hunter2@host/db", "begins with postgres:// or postgresql://"],
])("url says what is wrong with %s, without the password", (text, problem) => {
  const messages = databaseUrl.safeParse(text).error?.issues.map(({ message }) => message);
  expect(messages).toEqual([expect.stringContaining(problem)]);
  expect(messages?.[0]).not.toContain("hunter2");
});

test.each([
  "postgres://weir:1,2@host/a,b",
  "postgres://host/db?password=a@b,c&require_auth=md5,none",
  "postgres://a,b/db?host=c",
])("a comma in %s is no list of hosts", (text) => {
  expect(databaseUrl.parse(text)).toBe(text);
});

test("a URL may have a user and no host, as for a socket, and its parameters are still checked", () => {
  const text = "postgresql://app:pw@/db?host=/cloudsql/shop:europe-west1:db";
  expect(databaseUrl.parse(text)).toBe(text);
  expect(databaseUrl.safeParse(`${text}&sslcrl=/a.crl`).error?.message).toContain("has sslcrl");
});

test.each([
  "postgres://weir:a%2Fb@host/db",
  "postgres://me@server:a@b@host/db",
  "postgres://weir:secret@host/shop@eu",
  "postgres://host:5432/db?user=me@server&sslrootcert=/etc/a@b/ca.pem",
])("the password of %s is not cut short", (text) => {
  expect(databaseUrl.parse(text)).toBe(text);
});
