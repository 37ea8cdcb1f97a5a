import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, afterEach, expect, test, vi } from "vitest";

import { settingsOf } from "./fields.ts";
import { readSubscriptionFile, type SubscriptionFile } from "./file.ts";

const folder = mkdtempSync(join(tmpdir(), "weir-subscription-file-"));
afterAll(() => rmSync(folder, { recursive: true }));
afterEach(() => void vi.unstubAllEnvs());

function read(content: string | Buffer): SubscriptionFile {
  const path = join(folder, "subscriptions.yaml");
  writeFileSync(path, content);
  return readSubscriptionFile(path);
}

function valuesOf({ entries }: SubscriptionFile): unknown[] {
  return entries.map(({ subscription }) =>
    Object.fromEntries([...settingsOf(subscription)].map(([key, { value }]) => [key, value])),
  );
}

/** A file whose one subscription starts with the given line, which is line 3. */
const one = (line: string): string => `subscriptions:\n  a:\n    ${line}\n    pull: {}\n`;
/** The same for a webhook, with line 5. */
const hook = (line: string): string =>
  `subscriptions:\n  a:\n    webhook:\n      url: https://example.com\n      ${line}\n`;

test("reads the example of the manual", () => {
  vi.stubEnv("BILLING_AUTHORIZATION", " Bearer x\n");
  vi.stubEnv("SLACK_URL", "");
  const page = readFileSync(join(import.meta.dirname, "../../../docs/guides/subscription-files.md"), "utf8");
  const file = read(/```yaml\n(.*?)```/s.exec(page)![1]!);
  expect(file.owners).toEqual(["", "tenants/acme"]);
  expect(file.entries[1]!.unavailable).toEqual([["webhook", "url"]]);
  expect(valuesOf(file)).toMatchObject([
    {
      "webhook.headers.Authorization": "Bearer x",
      "webhook.format": "json",
      "retry.delays": ["5s", "5m", "2h"],
    },
    { "webhook.secret_url": true, "webhook.template": '{"text": "${type}: ${subject}"}' },
    { ordered: true },
  ]);
});

const TEXT =
  "x-base: &base\n  pull: {}\nsubscriptions:\n  007:\n    <<: *base\n    filter: no\n    description: |\n      é\n      b\n";

test.each([
  ["UTF-8", Buffer.from(TEXT)],
  ["a byte order mark and CRLF", Buffer.from(`\ufeff${TEXT.replaceAll("\n", "\r\n")}`)],
  ["UTF-16", Buffer.from(`\ufeff${TEXT}`, "utf16le")],
])("reads %s", (_, bytes) => {
  const file = read(bytes);
  expect(file.entries[0]!.id).toBe("007");
  expect(valuesOf(file)).toEqual([{ description: "é\nb\n", filter: "no" }]);
});

test.each([
  ["", "line 1: The file is empty"],
  ["# Nothing yet.\n", "line 1: The file is empty"],
  ["- a\n", "line 1: Give keys with values here"],
  ["subscriptions:\n", "line 1: subscriptions: Give keys with values here, or {} for none. It is empty."],
  ["subscriptions: {}\nsubscription: {}", "line 2: subscription: Unknown key"],
  ["subscriptions: {}\n---\nsubscriptions: {}", "another starts at line 2"],
  ["subscriptions:\n  a: {pull: {}}\n  a: {pull: {}}", "unique at line 3"],
  ["subscriptions:\n  a: {}", "line 2: subscriptions.a: Give a destination: webhook, pull or sqs"],
  ['tenants:\n  "-": {subscriptions: {}}', "line 2: tenants.-: This is not a tenant's id"],
  ["tenants:\n  acme:\n    a: {pull: {}}", "line 3: tenants.acme.a: Unknown key"],
  [one("webhook: {}"), "line 4: subscriptions.a.pull: Give either this or webhook"],
  [one("fliter: a"), "line 3: subscriptions.a.fliter: Unknown key. Use: description, filter,"],
  [one("start_time: 2026-11-01"), "line 3: subscriptions.a.start_time: Give a time"],
  [one("start_time: 2026-06-31T00:00:00Z"), "line 3: subscriptions.a.start_time: This date"],
  [one("state: paused"), "line 3: subscriptions.a.state: Unknown key"],
  [one("filter:"), "line 3: subscriptions.a.filter: The value is missing"],
  [one('filter: ! type = "com.acme.ping"'), 'line 3: a word that starts with "!" is read as a tag'],
  [one("ordered: no"), "line 3: subscriptions.a.ordered: Write true or false"],
  [one("description: 1e3"), "line 3: subscriptions.a.description: YAML reads this as a number"],
  [one("description: .inf"), "line 3 is Infinity"],
  [one('description: "\\ud800"'), "line 3: subscriptions.a.description: The text has an unpaired"],
  [
    one("retry:\n      delays:\n        - 5s\n        - 5"),
    "line 6: subscriptions.a.retry.delays.1: Give a duration",
  ],
  [one("retry: {retry_statuses: 404}"), "retry_statuses: Give a list"],
  [hook("max_in_flight: 1e3"), "line 5: subscriptions.a.webhook.max_in_flight: Write a whole number"],
  [hook("max_in_flight: 4294967297"), "Write a whole number"],
  [hook("format: xml"), "line 5: subscriptions.a.webhook.format: Use one of: structured, binary,"],
  [
    hook('template: {"text": "${type}"}'),
    "line 5: subscriptions.a.webhook.template: YAML reads this as keys",
  ],
  [hook("oauth: {token_url: 'https://a/${B}'}"), "token_url: A URL cannot have a placeholder"],
  [hook("headers: {__proto__: {env: A}}"), "This name is not allowed"],
])("rejects %j", (text, message) => {
  expect(() => read(text)).toThrow(message);
});

test.each([
  [one("secret: whsec_s3cret"), "line 3: subscriptions.a.secret: This is a secret"],
  [
    one("secret: {env: whsec_s3cret}"),
    "line 3: subscriptions.a.secret: Give the name of an environment variable",
  ],
  [
    hook("headers: {Authorization: Bearer s3cret}"),
    "line 5: subscriptions.a.webhook.headers.Authorization: This is a secret",
  ],
  [
    hook("headers: {Authorization Bearer s3cret}"),
    "line 5: subscriptions.a.webhook.headers.…: This is a secret",
  ],
  [hook("headers: {A: !s3cret }"), "Invalid YAML at line 5"],
  [hook("headers: {A: *s3cret }"), "line 5 is an alias without an anchor"],
  [hook("oauth: {client_secret: s3cret}"), "client_secret: This is a secret"],
  [hook("tls: {client_key: s3cret}"), "client_key: This is a secret"],
  [
    hook("secret_url: true").replace(".com", ".com/s3cret"),
    "line 4: subscriptions.a.webhook.url: With secret_url",
  ],
])("rejects the secret in %j without repeating it", (text, message) => {
  expect(() => read(text)).toThrow(message);
  expect(() => read(text)).not.toThrow("s3cret");
});
