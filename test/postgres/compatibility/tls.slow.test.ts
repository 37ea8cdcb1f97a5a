import { createPrivateKey, hash } from "node:crypto";
import { once } from "node:events";
import { chownSync, writeFileSync } from "node:fs";
import { type AddressInfo, connect as connectTcp } from "node:net";
import { join } from "node:path";
import { connect as connectTls, createServer } from "node:tls";
import { afterAll, afterEach, beforeAll, expect, inject, onTestFinished, test, vi } from "vitest";

import { classify } from "#postgres/db/errors.ts";
import { type VerifiedPool } from "#postgres/db/sessions/verified-pool.ts";
import { loadConfig } from "#runtime/config.ts";
import { type Finding } from "#runtime/finding.ts";

import { postgresOwner } from "../../../dev/database/owner.ts";
import { startCommand } from "../../support/cli/command.ts";
import { createCertificate } from "../../support/certificate.ts";
import { createServiceFolder, NOT_DURABLE, startLocalPostgres } from "../../support/local-services.ts";
import { openDatabase } from "../../support/postgres/fixture.ts";
import { queryOnce } from "../../support/postgres/owned-database.ts";

const stack = new AsyncDisposableStack();
const { certificate: RIGHT, key } = createCertificate();
const { certificate: WRONG, key: wrongKey } = createCertificate();
const AUTHORITIES = {
  none: "",
  right: RIGHT,
  wrong: WRONG,
  both: `# Two authorities\n${RIGHT}${WRONG}`,
  escaped: RIGHT.replaceAll("\n", "\\n"),
  "one line": RIGHT.replaceAll("\n", " "),
};
const UNTRUSTED =
  /self-signed.*WEIR_DATABASE_CA.*sslrootcert=FILE.*NODE_EXTRA_CA_CERTS.*sslrootcert=system.*no-verify/;
/** The same address, under a name that the certificate lacks. */
const OTHER_NAME = "host=127.1";
const PASSWORD = "hunter2";
/** The parameters to log in as the role that the server authenticates in this way. */
const by = (method: "trust" | "password" | "md5" | "scram"): string =>
  `user=by_${method}&password=${PASSWORD}`;
const UNBOUND = /without channel binding.*scram-sha-256.*PGCHANNELBINDING/;
const NOT_ALLOWED = /which require_auth does not allow.*PGREQUIREAUTH/;
let folder: string;
let urlOf: (query: string) => string;

beforeAll(async () => {
  ({ folder } = stack.adopt(createServiceFolder("weir-tls-"), ({ remove }) => remove()));
  const write = (name: string, text: string): string => {
    const [path, owner] = [join(folder, name), postgresOwner()];
    writeFileSync(path, text, { mode: 0o600 });
    if (owner !== undefined) chownSync(path, owner.uid, owner.gid);
    return path;
  };
  const rules = [
    "host postgres,weir all all scram-sha-256",
    "hostssl secure weir all scram-sha-256",
    "hostssl secure localhost all cert",
    "host secure by_trust all trust",
    "host secure by_password all password",
    "host secure by_md5 all md5",
    "host secure by_scram all scram-sha-256",
    "local secure by_scram scram-sha-256",
  ];
  const postgres = await startLocalPostgres(folder, {
    ...NOT_DURABLE,
    ssl: "on",
    // Elsewhere, the path is too long for a socket.
    ...(process.platform === "linux" && { unix_socket_directories: join(folder, "postgres") }),
    ssl_cert_file: write("right.pem", RIGHT),
    ssl_ca_file: join(folder, "right.pem"),
    ssl_key_file: write("key.pem", key),
    hba_file: write("hba.conf", rules.join("\n")),
  });
  stack.defer(postgres.stop);
  write("empty.pem", "");
  const encryption = { type: "pkcs8", format: "pem", cipher: "aes-256-cbc", passphrase: PASSWORD } as const;
  write("locked.pem", createPrivateKey(key).export(encryption).toString());
  const roles = ["trust", "password", "scram"].map(
    (name) => `create role by_${name} login password '${PASSWORD}'`,
  );
  for (const text of [
    "create database secure",
    "create role localhost login",
    ...roles,
    `create role by_md5 login password 'md5${hash("md5", `${PASSWORD}by_md5`)}'`,
  ])
    await queryOnce(postgres.urlOf("postgres"), text);
  urlOf = (query) =>
    `${postgres.urlOf("secure")}?${query.replaceAll(/\w+\.pem/g, (name) => join(folder, name))}`;
}, 120_000);
afterAll(() => stack.disposeAsync());
afterEach(() => void vi.unstubAllEnvs());

async function connect(url: string, authority: keyof typeof AUTHORITIES): Promise<unknown> {
  vi.stubEnv("WEIR_DATABASE_CA", AUTHORITIES[authority]);
  await using db = openDatabase(url);
  // An earlier case may have failed with the same URL and another environment.
  (db.pool as VerifiedPool).logins.reset();
  return (await db.pool.query("select ssl from pg_stat_ssl where pid = pg_backend_pid()")).rows;
}

test.each([
  ["", "right"],
  ["sslmode=require", "both"],
  ["sslmode=verify-full", "escaped"],
  ["ssl=true", "one line"],
  ["sslnegotiation=direct", "right"],
  ["sslrootcert=system", "right"],
  ["sslrootcert=right.pem", "none"],
  ["sslmode=no-verify", "none"],
  ["sslmode=require&uselibpqcompat=true", "none"],
  [`sslmode=verify-ca&uselibpqcompat=true&${OTHER_NAME}`, "right"],
  ["user=localhost&sslcert=right.pem&sslkey=key.pem", "right"],
  [`user=localhost&sslcert=right.pem&sslkey=locked.pem&sslpassword=${PASSWORD}`, "right"],
  ["sslmode=require&channel_binding=require", "right"],
  ["channel_binding=require", "none"],
  ["requiressl=1", "none"],
  ["ssl=no-verify", "none"],
  ["ssl_min_protocol_version=TLSv1.3&gssencmode=prefer", "right"],
  ["require_auth=scram-sha-256&channel_binding=require", "right"],
  [`${by("md5")}&channel_binding=prefer&require_auth=password,md5`, "right"],
  [`${by("password")}&channel_binding=disable&require_auth=!md5,!none`, "right"],
  [`${by("trust")}&require_auth=none`, "right"],
] as const)("connects with ?%s and the authority: %s", async (query, authority) => {
  expect(await connect(urlOf(query), authority)).toEqual([{ ssl: true }]);
});

test.each([
  ["sslmode=prefer", "none", UNTRUSTED],
  ["sslmode=require", "none", UNTRUSTED],
  ["sslmode=misspelt", "none", UNTRUSTED],
  ["sslrootcert=system", "none", UNTRUSTED],
  ["sslrootcert=empty.pem", "none", UNTRUSTED],
  ["ssl=no-verify", "wrong", UNTRUSTED],
  ["sslmode=require&uselibpqcompat=true", "wrong", UNTRUSTED],
  [`sslmode=verify-ca&${OTHER_NAME}`, "right", /a host that the certificate names/],
  ["sslmode=no-verify&sslrootcert=system", "none", /needs sslmode=verify-full/],
  ["sslmode=require&uselibpqcompat=true&sslrootcert=system", "none", /needs sslmode=verify-full/],
  ["sslmode=verify-ca&uselibpqcompat=true", "none", /needs sslrootcert=FILE or WEIR_DATABASE_CA/],
  ["sslrootcert=missing.pem", "none", /missing\.pem/],
  ["user=localhost", "right", /sslcert=FILE/],
  ["", "none", /no encryption.*sslmode=verify-full/],
  ["sslmode=allow", "none", UNTRUSTED],
  ["sslmode=require&channel_binding=require", "none", UNTRUSTED],
  [`${by("scram")}&channel_binding=require&sslmode=disable`, "none", UNBOUND],
  [`${by("trust")}&channel_binding=require`, "right", UNBOUND],
  [`${by("password")}&channel_binding=require`, "right", UNBOUND],
  [`${by("md5")}&channel_binding=require`, "right", UNBOUND],
  ["user=localhost&sslcert=right.pem&sslkey=key.pem&channel_binding=require", "right", UNBOUND],
  [`${by("trust")}&require_auth=scram-sha-256`, "right", NOT_ALLOWED],
  [`${by("trust")}&require_auth=!none`, "right", NOT_ALLOWED],
  [`${by("password")}&require_auth=!password`, "right", NOT_ALLOWED],
  [`${by("md5")}&require_auth=scram-sha-256`, "right", NOT_ALLOWED],
  ["require_auth=none", "right", NOT_ALLOWED],
  ["channel_binding=required", "right", /channel_binding .*must be disable, prefer or require/],
  ["require_auth=!pasword", "right", /require_auth .*must be a list/],
  ["require_auth=scram-sha-256,!md5", "right", /require_auth .*must be a list/],
  ["ssl_min_protocol_version=1.3", "right", /ssl_min_protocol_version .*must be/],
  ["gssencmode=require", "right", /gssencmode .*no GSSAPI/],
  ["host=127.0.0.1,localhost", "right", /several hosts/],
] as const)("refuses ?%s with the authority: %s", async (query, authority, message) => {
  await expect(connect(urlOf(query), authority)).rejects.toThrow(message);
});

test.each([
  ["verify_full", "", "none"],
  ["allow", "", "none"],
  ["require", "channel_binding=require", "none"],
  ["no-verify", "sslmode=require", "none"],
  ["no-verify", "ssl=true", "none"],
  ["no-verify", "", "wrong"],
  ["disable", "", "wrong"],
] as const)("PGSSLMODE=%s still verifies with ?%s and the authority: %s", async (mode, query, authority) => {
  vi.stubEnv("PGSSLMODE", mode);
  await expect(connect(urlOf(query), authority)).rejects.toThrow(UNTRUSTED);
});

test.each(["sslrootcert", "sslcert", "sslkey"])(
  "a missing %s file is no outage to wait for",
  async (name) => {
    expect(await connect(urlOf(`${name}=missing.pem`), "none").catch(classify)).toBe("operations");
  },
);

test("does not fall back to plain text", async () => {
  await expect(connect(inject("databaseUrl"), "right")).rejects.toThrow(/Turn on TLS in the server/);
});

test.each([
  ["channel_binding=require", /has no TLS.* remove channel_binding=require/],
  ["requiressl=1", /Turn on TLS in the server/],
])("?%s refuses a server without TLS, with a remedy", async (query, message) => {
  await expect(connect(`${inject("databaseUrl")}?${query}`, "none")).rejects.toThrow(message);
});

test.runIf(process.platform === "linux")("requiressl=1 does not apply to a Unix socket", async () => {
  expect(await connect(urlOf(`${by("scram")}&requiressl=1&host=${folder}/postgres`), "none")).toEqual([
    { ssl: false },
  ]);
});

test.each([
  ["PGCHANNELBINDING", "require", UNBOUND, "channel_binding=prefer"],
  ["PGREQUIREAUTH", "scram-sha-256", NOT_ALLOWED, "require_auth=md5"],
  ["PGGSSENCMODE", "require", /no GSSAPI/, "gssencmode=disable"],
])("%s=%s applies unless the URL has its parameter", async (variable, value, message, parameter) => {
  vi.stubEnv(variable, value);
  await expect(connect(urlOf(by("md5")), "right")).rejects.toThrow(message);
  expect(await connect(urlOf(`${by("md5")}&${parameter}`), "right")).toEqual([{ ssl: true }]);
});

/** Starts a proxy in front of the server, which ends TLS 1.2 with a certificate of its own and keeps what clients send. */
async function startProxy(upstream: "plain" | "encrypted"): Promise<{ query: string; sent: () => string }> {
  const address = { host: "127.0.0.1", port: Number(new URL(urlOf("")).port) };
  const ALPNProtocols = ["postgresql"];
  let sent = "";
  const proxy = createServer(
    { cert: WRONG, key: wrongKey, maxVersion: "TLSv1.2", ALPNProtocols },
    (client) => {
      const server =
        upstream === "plain" ? connectTcp(address) : connectTls({ ...address, ca: RIGHT, ALPNProtocols });
      client.on("data", (data: Buffer) => (sent += data.toString("latin1")));
      for (const socket of [client, server]) socket.on("error", () => {});
      client.pipe(server).pipe(client);
    },
  );
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void proxy.close());
  return { query: `port=${(proxy.address() as AddressInfo).port}&sslnegotiation=direct`, sent: () => sent };
}

test.each([
  ["plain", UNBOUND],
  ["encrypted", /SCRAM channel binding check failed/],
] as const)(
  "channel_binding=require notices a proxy whose own connection is %s",
  async (upstream, message) => {
    const url = urlOf(`${by("scram")}&${(await startProxy(upstream)).query}`);
    await connect(url, "wrong");
    await expect(connect(`${url}&channel_binding=require`, "wrong")).rejects.toThrow(message);
  },
);

test.each([
  ["password", PASSWORD],
  ["md5", "\0md5"],
  ["scram", "SCRAM"],
] as const)("a refused request for %s gets no answer", async (method, answer) => {
  const { query, sent } = await startProxy("plain");
  const url = urlOf(`${by(method)}&${query}`);
  for (const demand of ["channel_binding=require", "require_auth=none"])
    await expect(connect(`${url}&${demand}`, "wrong")).rejects.toThrow(/server/);
  await connect(url, "wrong");
  // Only the last connection has answered.
  expect(
    sent()
      .replaceAll(/p\0{3}./gs, "\0")
      .split(answer),
  ).toHaveLength(2);
});

test.each([
  ["", "wrong"],
  ["&sslrootcert=system", "wrong"],
  ["&ssl=true", "none"],
] as const)("ssl_min_protocol_version=TLSv1.3%s refuses TLS 1.2", async (more, authority) => {
  const url = urlOf(`${(await startProxy("encrypted")).query}&ssl_min_protocol_version=TLSv1.3${more}`);
  await expect(connect(url, authority)).rejects.toThrow(/protocol version.*ssl_min_protocol_version/s);
});

test.each([
  ["a file name", "", "ca.pem", "must be the whole text"],
  ["cut short", "", RIGHT + WRONG.slice(0, 200), "must be the whole text"],
  ["not verified", "sslmode=no-verify", RIGHT, "has no effect"],
  ["not used", "sslmode=disable", RIGHT, "has no effect"],
])("rejects an authority that is %s", (_, query, text, problem) => {
  const env = { WEIR_DATABASE_URL: urlOf(query), WEIR_DATABASE_CA: text };
  expect(() => loadConfig(["database"], env)).toThrow(`WEIR_DATABASE_CA ${problem}`);
});

function run(command: string, query: string, more: Readonly<Record<string, string>> = {}) {
  const url = urlOf(query);
  const env = {
    WEIR_DATABASE_URL: url,
    WEIR_READ_DATABASE_URL: `${url}&`,
    WEIR_OUTBOXES: `shop=${url}`,
    WEIR_OUTBOX_URL: url,
  };
  return startCommand(command.split(" "), { cwd: folder, env: { ...env, ...more } }).ended;
}

async function runDoctor(query: string, more?: Readonly<Record<string, string>>) {
  const { findings } = JSON.parse((await run("doctor --json", query, more)).stdout) as {
    findings: Finding[];
  };
  return Object.fromEntries(findings.map(({ check, status }) => [check, status]));
}

test.each(["migrate", "outbox install"])(
  "weir %s names each remedy without the driver's warning, and takes the authority",
  async (command) => {
    const { stdout, stderr } = await run(command, "sslmode=require");
    expect(stdout + stderr).toMatch(UNTRUSTED);
    expect(stdout + stderr).not.toMatch(/warning/i);
    expect(await run(command, "sslmode=require", { WEIR_DATABASE_CA: RIGHT })).toMatchObject({ code: 0 });
  },
);

test("the messages lead to a connection without editing the URL, and say if it is not verified", async () => {
  const migrate = async (more: Readonly<Record<string, string>>): Promise<string> => {
    const env = { DATABASE_URL: urlOf(""), ...more };
    const { code, stdout, stderr } = await startCommand(["migrate"], { cwd: folder, env }).ended;
    return `${code} ${stdout}${stderr}`;
  };
  expect(await migrate({})).toContain("PGSSLMODE=verify-full");
  expect(await migrate({ PGSSLMODE: "verify-full" })).toMatch(/WEIR_DATABASE_CA.*PGSSLMODE=no-verify/);
  expect(await migrate({ PGSSLMODE: "no-verify" })).toMatch(/^0 .*certificate is not verified/s);
  expect(await migrate({ PGSSLMODE: "no-verify", WEIR_DATABASE_CA: RIGHT })).toMatch(
    /^0 (?!.*not verified)/s,
  );
});

test("weir migrate warns of a parameter that it ignores", async () => {
  const { stdout, stderr } = await run("migrate", "sslrootcert=right.pem&dbname=other");
  expect(stdout + stderr).toContain("dbname in WEIR_DATABASE_URL is ignored");
});

test("the listener takes the authority", async () => {
  vi.stubEnv("WEIR_DATABASE_CA", RIGHT);
  await using db = openDatabase(urlOf(""));
  const onNotify = vi.fn<() => void>();
  const channel = db.listener.on("tls", onNotify);
  channel.open();
  await expect.poll(() => onNotify).toHaveBeenCalled();
  channel.close();
});

// Elsewhere, the system's authorities are not in a file.
test.runIf(process.platform === "linux")(
  "sslrootcert=system trusts the operating system's authorities",
  async () => {
    const findings = await runDoctor("sslrootcert=system", { SSL_CERT_FILE: join(folder, "right.pem") });
    expect(findings).toMatchObject({
      "PostgreSQL connection": "ok",
      "Read replica connection": "ok",
      "Outbox shop": "ok",
    });
    expect(findings).not.toHaveProperty("PostgreSQL certificate");
  },
);

test("the doctor says if the certificate is not verified", async () => {
  expect(await runDoctor("", { PGSSLMODE: "no-verify" })).toMatchObject({ "PostgreSQL certificate": "note" });
});

test("the doctor says why channel binding fails for each database, and what is ignored", async () => {
  const { stdout } = await run("doctor --json", `${by("md5")}&channel_binding=require&passfile=other`);
  const { findings } = JSON.parse(stdout) as { findings: Finding[] };
  const checksWith = (pattern: RegExp): string[] =>
    findings.filter((finding) => pattern.test(JSON.stringify(finding))).map(({ check }) => check);
  expect(checksWith(UNBOUND)).toEqual(
    expect.arrayContaining(["PostgreSQL connection", "Read replica connection", "Outbox shop"]),
  );
  expect(checksWith(/"note".*passfile .*is ignored/)).toEqual(["Settings", "Settings", "Settings"]);
  expect(stdout).not.toContain(PASSWORD);
});

test.each([
  [`postgres://weir:${PASSWORD}@127.0.0.1:1,127.0.0.1:2/shop`, /several hosts/],
  [
    `postgres://weir:${PASSWORD}@127.0.0.1:1/shop?sslcrl=x&gssencmode=require`,
    /^Warning: sslcrl .*is ignored/,
  ],
])("weir outbox install explains %s", async (url, message) => {
  const { stderr } = await run("outbox install", "", { WEIR_OUTBOX_URL: url });
  expect(stderr).toMatch(message);
  expect(stderr).not.toContain(PASSWORD);
});
