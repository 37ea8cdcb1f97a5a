import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, describe, expect, it } from "vitest";
import { ConfigError, type ConfigProblem, type Environment, loadConfig } from "./config.ts";
import { SETTINGS } from "./settings.ts";
import { eventLogKind } from "./settings/event-log/kind.ts";

type GroupName = keyof typeof SETTINGS;

const ALL = Object.keys(SETTINGS) as readonly GroupName[];
const SECRET = "0123456789abcdef0123456789abcdef";
const MINIMAL: Environment = {
  WEIR_DATABASE_URL: "postgres://weir:swordfish@db/weir",
  WEIR_KAFKA_BROKERS: "kafka-1:9092",
  WEIR_JWT_ALGORITHM: "HS256",
  WEIR_JWT_SECRET: SECRET,
};
const PEM = "-----BEGIN PUBLIC KEY-----\nMCowBQYDK2VwAyEA\n-----END PUBLIC KEY-----";

function problemsOf(groups: readonly GroupName[], env: Environment): readonly ConfigProblem[] {
  try {
    loadConfig(groups, env);
  } catch (error) {
    if (error instanceof ConfigError) return error.problems;
    throw error;
  }
  return [];
}

const namesOf = (groups: readonly GroupName[], env: Environment): readonly string[] =>
  problemsOf(groups, env).map(({ name }) => name);

const folder = mkdtempSync(join(tmpdir(), "weir-config-"));
afterAll(() => rmSync(folder, { recursive: true }));

describe("loadConfig", () => {
  it("reports a problem once, even if its group is requested twice", () => {
    const env = { ...MINIMAL, WEIR_LOG_LEVEL: "loud" };
    expect(namesOf(["process", "http", "process"], env)).toEqual(["WEIR_LOG_LEVEL"]);
  });

  it("means Kafka as the event log if brokers are set, and otherwise PostgreSQL", () => {
    expect(eventLogKind(loadConfig(["kafka"], MINIMAL))).toBe("kafka");
    expect(eventLogKind(loadConfig(["kafka"], {}))).toBe("postgres");
    expect(eventLogKind(loadConfig(["kafka"], { WEIR_KAFKA_BROKERS: "" }))).toBe("postgres");
  });

  it("requires three variables and has defaults for the rest", () => {
    expect(namesOf(ALL, {})).toEqual(["WEIR_JWT_ALGORITHM", "WEIR_DATABASE_URL"]);
    const config = loadConfig(ALL, MINIMAL);
    expect(config.http).toMatchObject({
      port: 8080,
      metricsPort: undefined,
      tls: undefined,
      corsOrigins: [],
    });
    expect(config.limits).toMatchObject({ eventBytes: 1_048_576, timeAheadMs: 86_400_000 });
    expect(config.topics).toMatchObject({ events: "weir.events.v1", eventsMaxBytes: 2 * 1024 * 1024 });
    expect(config.jwt).toEqual({
      algorithm: "HS256",
      anyAudience: false,
      key: { kind: "secret", secret: SECRET },
      issuer: undefined,
      audiences: undefined,
      scopeClaims: { names: ["scope", "scp"], prefix: "" },
      leewayMs: 30_000,
    });
  });

  it("has only defaults that pass their own schema", () => {
    // MINIMAL sets no variable that has a default, so every default is parsed.
    const withDefault = ALL.flatMap((group) => Object.values(SETTINGS[group].settings)).filter(
      (setting) => "default" in setting,
    );
    expect(withDefault.length).toBeGreaterThan(30);
    expect(withDefault.filter((setting) => setting.name in MINIMAL)).toEqual([]);
    expect(problemsOf(ALL, MINIMAL)).toEqual([]);
  });

  it("reads only the requested groups", () => {
    expect(loadConfig(["producer"], {})).toEqual({
      producer: {
        compression: "none",
        queueRecords: 8192,
        queueBytes: 64 * 1024 ** 2,
        publishTimeoutMs: 10_000,
      },
    });
  });

  it("names every bad variable at once", () => {
    const names = namesOf(ALL, {
      ...MINIMAL,
      WEIR_LOG_LEVEL: "loud",
      WEIR_PORT: "99999",
      WEIR_CORS_ORIGINS: "https://a.example, https://b.example/",
      WEIR_REQUEST_TIMEOUT: "30",
      WEIR_MAX_EVENT_SIZE: "2MB",
      WEIR_KAFKA_BROKERS: "kafka-1",
      WEIR_KAFKA_TLS: "yes",
      WEIR_DATABASE_URL: "mysql://db/weir",
      WEIR_WORKER_ROLES: "persist,relax",
    });
    expect(names).toEqual([
      "WEIR_LOG_LEVEL",
      "WEIR_PORT",
      "WEIR_CORS_ORIGINS",
      "WEIR_REQUEST_TIMEOUT",
      "WEIR_MAX_EVENT_SIZE",
      "WEIR_KAFKA_BROKERS",
      "WEIR_KAFKA_TLS",
      "WEIR_DATABASE_URL",
      "WEIR_WORKER_ROLES",
    ]);
  });

  it("checks cross-setting rules even if another setting is invalid", () => {
    expect(
      namesOf(ALL, {
        ...MINIMAL,
        WEIR_DRAIN_TIMEOUT: "20s",
        WEIR_STOP_TIMEOUT: "10s",
        WEIR_LOG_LEVEL: "loud",
        WEIR_JWT_ALGORITHM: "HS255",
        WEIR_JWT_SECRET: "short",
        WEIR_PORT: "99999",
        WEIR_TLS_KEY_FILE: import.meta.filename,
        WEIR_KAFKA_BROKERS: "kafka-1",
        WEIR_KAFKA_USERNAME: "weir",
      }).toSorted(),
    ).toEqual([
      "WEIR_JWT_ALGORITHM",
      "WEIR_JWT_SECRET",
      "WEIR_KAFKA_BROKERS",
      "WEIR_KAFKA_USERNAME",
      "WEIR_LOG_LEVEL",
      "WEIR_PORT",
      "WEIR_STOP_TIMEOUT",
      "WEIR_TLS_CERT_FILE",
    ]);
    const keys = { WEIR_JWT_PUBLIC_KEY: PEM, WEIR_JWKS_URL: "https://issuer/jwks" };
    expect(namesOf(["jwt"], { WEIR_JWT_ALGORITHM: "none", ...keys })).toEqual([
      "WEIR_JWT_ALGORITHM",
      "WEIR_JWKS_URL",
    ]);
    // Rules that depend on an invalid value are skipped.
    expect(namesOf(["process"], { WEIR_DRAIN_TIMEOUT: "long", WEIR_STOP_TIMEOUT: "1s" })).toEqual([
      "WEIR_DRAIN_TIMEOUT",
    ]);
  });

  it("says which item of a list is bad", () => {
    expect(problemsOf(["workers"], { WEIR_WORKER_ROLES: "persist, relax" })).toEqual([
      {
        name: "WEIR_WORKER_ROLES",
        problem: "(item 2) must be one of persist, index, redrive, maintain, deliver, relay",
      },
    ]);
  });

  it("needs to be told whether retention drops expired events", () => {
    expect(namesOf(["maintenance"], { WEIR_RETENTION: "7d" })).toEqual(["WEIR_RETENTION_DROP"]);
    expect(loadConfig(["maintenance"], {}).maintenance.retention.drop).toBe(false);
  });

  it("reads a calendar period, and rejects one shorter than the minimum retention", () => {
    const read = (retention: string) =>
      loadConfig(["maintenance"], { WEIR_RETENTION: retention, WEIR_RETENTION_DROP: "false" }).maintenance
        .retention;
    expect(read("13mo")).toEqual({ age: { months: 13, days: 0 }, drop: false });
    expect(read("1 d").age).toEqual({ months: 0, days: 1 });
    expect(read("").age).toBeUndefined();
    for (const bad of ["0d", "12h", "0mo", "13", "1y", "13m", "1201mo", "-5mo", "1.5mo", "99999d"]) {
      const problem: unknown = expect.stringContaining("at least 1mo or 1d");
      const problems = problemsOf(["maintenance"], { WEIR_RETENTION: bad });
      expect({ bad, problems }).toEqual({ bad, problems: [{ name: "WEIR_RETENTION", problem }] });
    }
  });

  describe("the short retention", () => {
    const SHORT = { WEIR_RETENTION_SHORT: "7d", WEIR_RETENTION_SHORT_SOURCES: "/devices/*, /api" };

    it.each([{}, { WEIR_RETENTION: "4mo", WEIR_RETENTION_DROP: "true" }])("is read beside %o", (long) => {
      const { short } = loadConfig(["maintenance"], { ...SHORT, ...long }).maintenance.retention;
      expect(short).toEqual({ days: 7, sources: ["/api", "/devices/*"] });
    });

    it("may have 40 day tables", () => {
      const env = { ...SHORT, WEIR_RETENTION_SHORT: "17d" };
      expect(loadConfig(["maintenance"], env).maintenance.retention.short?.days).toBe(17);
    });

    it.each([
      [{ WEIR_RETENTION_SHORT: "" }, "WEIR_RETENTION_SHORT is not set"],
      [{ WEIR_RETENTION_SHORT_SOURCES: "" }, "WEIR_RETENTION_SHORT_SOURCES is not set"],
      [{ WEIR_RETENTION_SHORT_SOURCES: "," }, "must name at least one source"],
      [{ WEIR_RETENTION_SHORT: "1mo" }, "must be whole days"],
      [{ WEIR_RETENTION_SHORT: "0d" }, "must be whole days"],
      [{ WEIR_RETENTION_SHORT: "18d" }, "would need 42 day tables"],
      [{ WEIR_RETENTION_SHORT_SOURCES: "*" }, "For all sources, use WEIR_RETENTION"],
      [{ WEIR_RETENTION_SHORT_SOURCES: "/a,/*/b" }, "(item 2) must be an exact source"],
      [{ WEIR_RETENTION_SHORT_SOURCES: "/a/b,/a/*" }, "has /a/* and /a/b, which overlap"],
      [{ WEIR_RETENTION_SHORT_SOURCES: "/a,/a*" }, "which overlap"],
      [{ WEIR_RETENTION_SHORT_SOURCES: "/a,/a" }, "which overlap"],
      [{ WEIR_RETENTION: "123d", WEIR_RETENTION_DROP: "true" }, "must be at least 4mo or 124d"],
      [{ WEIR_RETENTION_DROP: "false" }, "WEIR_RETENTION_DROP is false"],
    ])("stops the start with %o", (change, message) => {
      const problems = problemsOf(["maintenance", "opensearch"], { ...SHORT, ...change });
      expect(problems.map(({ name, problem }) => `${name} ${problem}`)).toEqual([
        expect.stringContaining(message),
      ]);
    });

    it("works with OpenSearch", () => {
      const env = { ...SHORT, WEIR_OPENSEARCH_URL: "http://localhost:9200" };
      expect(loadConfig(["maintenance", "opensearch"], env).maintenance.retention.short).toBeDefined();
    });
  });

  it("treats an empty variable as unset", () => {
    expect(loadConfig(["http"], { WEIR_PORT: "", WEIR_METRICS_PORT: " " }).http).toMatchObject({
      port: 8080,
      metricsPort: undefined,
    });
  });

  it.each([
    ["250ms", 250],
    ["30s", 30_000],
    ["2m", 120_000],
    ["1h", 3_600_000],
    [" 5 s ", 5_000],
  ])("reads the duration %j as %d ms", (text, expected) => {
    expect(
      loadConfig(["http"], {
        WEIR_HEADER_TIMEOUT: "1s",
        WEIR_REQUEST_TIMEOUT_MAX: "1h",
        WEIR_REQUEST_TIMEOUT: text,
      }).http.requestTimeoutMs,
    ).toBe(expected);
  });

  it.each(["30", "-1s", "1.5s", "30 parsecs", "s", "1e3s", "99999999999999999999s", "30S", "10h"])(
    "does not read %j as a duration of up to 5m",
    (text) => {
      expect(namesOf(["producer"], { WEIR_PUBLISH_TIMEOUT: text })).toEqual(["WEIR_PUBLISH_TIMEOUT"]);
    },
  );

  it("combines related settings", () => {
    const [certificate, key] = [join(folder, "cert.pem"), join(folder, "key.pem")];
    writeFileSync(certificate, "CERT");
    writeFileSync(key, "KEY");
    const env: Environment = {
      ...MINIMAL,
      WEIR_TLS_CERT_FILE: certificate,
      WEIR_TLS_KEY_FILE: key,
      WEIR_KAFKA_TLS: "true",
      WEIR_KAFKA_CA_FILE: certificate,
      WEIR_KAFKA_SASL_MECHANISM: "scram-sha-512",
      WEIR_KAFKA_USERNAME: "weir",
      WEIR_KAFKA_PASSWORD: "swordfish",
    };
    const config = loadConfig(["http", "kafka"], env);
    expect(config.http.tls?.()).toEqual({ certificate: "CERT", key: "KEY" });
    writeFileSync(certificate, "RENEWED");
    expect(config.http.tls?.()).toEqual({ certificate: "RENEWED", key: "KEY" });
    expect(config.kafka.tls).toEqual({ ca: "CERT" });
    expect(config.kafka.sasl).toEqual({
      mechanism: "scram-sha-512",
      username: "weir",
      password: "swordfish",
    });
  });

  it.each<[string, readonly GroupName[], Environment, readonly string[]]>([
    [
      "a key without its certificate",
      ["http"],
      { WEIR_TLS_KEY_FILE: import.meta.filename },
      ["WEIR_TLS_CERT_FILE"],
    ],
    [
      "a certificate without its key",
      ["http"],
      { WEIR_TLS_CERT_FILE: import.meta.filename },
      ["WEIR_TLS_KEY_FILE"],
    ],
    [
      "several processes without metrics ports",
      ["http"],
      { WEIR_SERVER_PROCESSES: "2" },
      ["WEIR_METRICS_PORT"],
    ],
    [
      "several processes with metrics port 0",
      ["http"],
      { WEIR_SERVER_PROCESSES: "2", WEIR_METRICS_PORT: "0" },
      ["WEIR_METRICS_PORT"],
    ],
    [
      "more processes than there are metrics ports",
      ["http"],
      { WEIR_SERVER_PROCESSES: "3", WEIR_METRICS_PORT: "65534" },
      ["WEIR_METRICS_PORT"],
    ],
    ["a missing file", ["http"], { WEIR_TLS_KEY_FILE: "/nowhere/key" }, ["WEIR_TLS_KEY_FILE"]],
    [
      "a stop timeout shorter than the drain timeout",
      ["process"],
      { WEIR_STOP_TIMEOUT: "10s" },
      ["WEIR_STOP_TIMEOUT"],
    ],
    [
      "a body memory limit below twice the read limit",
      ["http"],
      { WEIR_MAX_BODY_MEMORY: "31MiB" },
      ["WEIR_MAX_BODY_MEMORY"],
    ],
    [
      "a default deadline above the maximum",
      ["http"],
      { WEIR_REQUEST_TIMEOUT: "10m" },
      ["WEIR_REQUEST_TIMEOUT"],
    ],
    [
      "more reads than connections",
      ["search"],
      { WEIR_SEARCH_CONCURRENCY: "9" },
      ["WEIR_SEARCH_CONCURRENCY"],
    ],
    [
      "a CA without TLS",
      ["kafka"],
      { ...MINIMAL, WEIR_KAFKA_CA_FILE: import.meta.filename },
      ["WEIR_KAFKA_CA_FILE"],
    ],
    [
      "a login without a mechanism",
      ["kafka"],
      { ...MINIMAL, WEIR_KAFKA_USERNAME: "weir", WEIR_KAFKA_PASSWORD: "p" },
      ["WEIR_KAFKA_USERNAME", "WEIR_KAFKA_PASSWORD"],
    ],
    [
      "a mechanism without a login",
      ["kafka"],
      { ...MINIMAL, WEIR_KAFKA_SASL_MECHANISM: "plain" },
      ["WEIR_KAFKA_USERNAME", "WEIR_KAFKA_PASSWORD"],
    ],
    ["no brokers", ["kafka"], { WEIR_KAFKA_BROKERS: " , " }, ["WEIR_KAFKA_BROKERS"]],
  ])("rejects %s", (_, groups, env, names) => {
    expect(namesOf(groups, env)).toEqual(names);
  });
});

describe("the key that verifies tokens", () => {
  it.each<[string, Environment, string | undefined]>([
    ["HS256 with 32 bytes", { WEIR_JWT_ALGORITHM: "HS256", WEIR_JWT_SECRET: "x".repeat(32) }, undefined],
    [
      "HS256 with 31 bytes",
      { WEIR_JWT_ALGORITHM: "HS256", WEIR_JWT_SECRET: "x".repeat(31) },
      "WEIR_JWT_SECRET",
    ],
    [
      "HS256 with 32 bytes in 16 letters",
      { WEIR_JWT_ALGORITHM: "HS256", WEIR_JWT_SECRET: "é".repeat(16) },
      undefined,
    ],
    [
      "HS384 with 47 bytes",
      { WEIR_JWT_ALGORITHM: "HS384", WEIR_JWT_SECRET: "x".repeat(47) },
      "WEIR_JWT_SECRET",
    ],
    [
      "HS512 with 63 bytes",
      { WEIR_JWT_ALGORITHM: "HS512", WEIR_JWT_SECRET: "x".repeat(63) },
      "WEIR_JWT_SECRET",
    ],
    ["HS512 with 64 bytes", { WEIR_JWT_ALGORITHM: "HS512", WEIR_JWT_SECRET: "x".repeat(64) }, undefined],
    ["no algorithm", { WEIR_JWT_SECRET: SECRET }, "WEIR_JWT_ALGORITHM"],
    ["none", { WEIR_JWT_ALGORITHM: "none", WEIR_JWT_SECRET: SECRET }, "WEIR_JWT_ALGORITHM"],
    ["two algorithms", { WEIR_JWT_ALGORITHM: "HS256,RS256", WEIR_JWT_SECRET: SECRET }, "WEIR_JWT_ALGORITHM"],
    ["no key", { WEIR_JWT_ALGORITHM: "EdDSA" }, "WEIR_JWT_ALGORITHM"],
    ["a secret for EdDSA", { WEIR_JWT_ALGORITHM: "EdDSA", WEIR_JWT_SECRET: SECRET }, "WEIR_JWT_SECRET"],
    [
      "a public key for HS256",
      { WEIR_JWT_ALGORITHM: "HS256", WEIR_JWT_PUBLIC_KEY: PEM },
      "WEIR_JWT_PUBLIC_KEY",
    ],
    [
      "a JWKS for HS256",
      { WEIR_JWT_ALGORITHM: "HS256", WEIR_JWKS_URL: "https://issuer/jwks" },
      "WEIR_JWKS_URL",
    ],
    [
      "two sources",
      { WEIR_JWT_ALGORITHM: "EdDSA", WEIR_JWT_PUBLIC_KEY: PEM, WEIR_JWKS_URL: "https://issuer/jwks" },
      "WEIR_JWKS_URL",
    ],
    ["invalid PEM", { WEIR_JWT_ALGORITHM: "EdDSA", WEIR_JWT_PUBLIC_KEY: "MCowBQ" }, "WEIR_JWT_PUBLIC_KEY"],
    ["an invalid URL", { WEIR_JWT_ALGORITHM: "EdDSA", WEIR_JWKS_URL: "issuer/jwks" }, "WEIR_JWKS_URL"],
  ])("%s", (_, env, name) => {
    expect(namesOf(["jwt"], { WEIR_JWT_AUDIENCE: "weir", ...env })).toEqual(name === undefined ? [] : [name]);
  });

  it("may be PEM with escaped line breaks, or a file", () => {
    const path = join(folder, "key.pub");
    writeFileSync(path, `${PEM}\n`);
    const key = { kind: "publicKey", pem: PEM };
    const algorithm = { WEIR_JWT_ALGORITHM: "EdDSA", WEIR_JWT_AUDIENCE: "weir" };
    expect(
      loadConfig(["jwt"], { ...algorithm, WEIR_JWT_PUBLIC_KEY: PEM.replaceAll("\n", "\\n") }).jwt.key,
    ).toEqual(key);
    expect(loadConfig(["jwt"], { ...algorithm, WEIR_JWT_PUBLIC_KEY_FILE: path }).jwt.key).toEqual(key);
  });
});

describe("secrets", () => {
  it("never appear in error messages", () => {
    const secret = "hunter2-hunter2";
    const secrets = ALL.flatMap((group) => Object.values(SETTINGS[group].settings)).filter(
      (setting) => "secret" in setting && setting.secret,
    );
    expect(new Set<string>(secrets.map((setting) => setting.name))).toEqual(
      new Set([
        "WEIR_ADMIN_KEY",
        "WEIR_DATABASE_URL",
        "WEIR_JWT_SECRET",
        "WEIR_KAFKA_KEY_PASSWORD",
        "WEIR_KAFKA_OAUTH_CLIENT_SECRET",
        "WEIR_KAFKA_PASSWORD",
        "WEIR_OPENSEARCH_PASSWORD",
        "WEIR_OPENSEARCH_URL",
        "WEIR_OUTBOXES",
        "WEIR_READ_DATABASE_URL",
        "WEIR_SECRET_KEYS",
        "WEIR_WEBHOOK_PROXY",
      ]),
    );
    const env = { ...MINIMAL, ...Object.fromEntries(secrets.map((setting) => [setting.name, secret])) };
    const problems = problemsOf(ALL, env);
    expect(problems.length).toBeGreaterThanOrEqual(3);
    expect(new ConfigError(problems).message).not.toContain(secret);
  });
});
