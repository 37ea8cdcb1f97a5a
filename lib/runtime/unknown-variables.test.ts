import { describe, expect, it } from "vitest";

import { type Environment, loadConfig, unknownVariables } from "./config.ts";

describe("unknownVariables", () => {
  it("names unknown variables and suggests a similar setting", () => {
    expect(
      unknownVariables({ WEIR_PROT: "1", WEIR_PORT: "1", PATH: "/bin", WEIR_QQQQQQQQQQQQQ: "" }),
    ).toEqual([
      "WEIR_PROT is not a setting and is ignored; did you mean WEIR_PORT?",
      "WEIR_QQQQQQQQQQQQQ is not a setting and is ignored",
    ]);
  });

  it.each([
    ["WEIR_FOO", undefined],
    ["WEIR_", undefined],
    ["WEIR_HOTS", "WEIR_HOST"],
    ["WEIR_PORTS", "WEIR_PORT"],
    ["WEIR_MAX_STREAM", "WEIR_MAX_STREAMS"],
    ["WEIR_READ_LIMIT_MB", "WEIR_READ_LIMIT"],
  ])("suggests only close matches: %s", (name, meant) => {
    const hint = meant === undefined ? "" : `; did you mean ${meant}?`;
    expect(unknownVariables({ [name]: "1" })).toEqual([`${name} is not a setting and is ignored${hint}`]);
  });

  it("ignores the variables of the launcher, the tests and the CLI", () => {
    const foreign = {
      WEIR_TEST_KAFKA_BROKERS: "x",
      WEIR_DEV_HOME: "y",
      WEIR_URL: "z",
      WEIR_WORKERS_URL: "w",
      WEIR_TOKEN: "t",
    };
    expect(unknownVariables(foreign)).toEqual([]);
    expect(unknownVariables({ WEIR_TOKENS: "t" })).toHaveLength(1);
  });
});

describe("a near miss of a setting that restricts access", () => {
  const load = (env: Environment): object =>
    loadConfig(["tenants", "http", "database", "kafka"], { WEIR_DATABASE_URL: "postgres://db/weir", ...env });

  it.each([
    ["WEIR_TENANT_ONLY", "true", "WEIR_TENANTS_ONLY"],
    ["WEIR_TENANT_ONLY", "1", "WEIR_TENANTS_ONLY"],
    ["WEIR_METRIC_PORT", "9100", "WEIR_METRICS_PORT"],
    ["WEIR_KAFKA_SSL", "true", "WEIR_KAFKA_TLS"],
  ])("stops the start: %s=%s", (name, value, meant) => {
    expect(() => load({ [name]: value })).toThrow(`${meant} is not set, but ${name} is`);
  });

  it.each<Environment>([
    { WEIR_TENANT_ONLY: "true", WEIR_TENANTS_ONLY: "false" },
    { WEIR_TENANT_ONLY: "" },
    { WEIR_PROT: "1", WEIR_API_KEY: "key", WEIR_DB_PORT: "tcp://10.0.0.1:5432", PGSSLCRL: "crl.pem" },
    { WEIR_DATABASE_NAME: "weir", WEIR_KAFKA_URL: "kafka:9092", WEIR_METRICS_HOST: "metrics" },
  ])("is not in %j", (env) => {
    expect(load(env)).toMatchObject({ tenants: { tenantsOnly: false } });
  });
});

describe("what libpq would read, and Weir does not", () => {
  const url = "postgres://weir:hunter2@db/weir";

  it.each(["hostaddr", "dbname", "service", "passfile", "target_session_attrs"])(
    "names the parameter %s in each URL, without its value",
    (name) => {
      const own = `${url}?${name}=hunter2`;
      const warnings = unknownVariables({
        WEIR_DATABASE_URL: own,
        WEIR_READ_DATABASE_URL: own,
        WEIR_OUTBOXES: `billing=${url}?sslmode=require,shop=${own}`,
      });
      expect(warnings).toEqual(
        ["WEIR_DATABASE_URL", "WEIR_READ_DATABASE_URL", "WEIR_OUTBOXES (item 2)"].map((place): unknown =>
          expect.stringContaining(`${name} in ${place} is ignored`),
        ),
      );
      expect(warnings.join()).not.toContain("hunter2");
      expect(loadConfig(["database"], { WEIR_DATABASE_URL: own }).database.url).toBe(own);
    },
  );

  it.each(["sslcrl", "sslcrldir", "requirepeer", "sslMode"])(
    "refuses the security parameter %s in Weir's own URLs, and warns of it in an outbox's",
    (name) => {
      const own = `${url}?${name}=hunter2`;
      const env = { WEIR_DATABASE_URL: own, WEIR_READ_DATABASE_URL: own, WEIR_OUTBOXES: `shop=${own}` };
      const load = (): object => loadConfig(["database", "search", "outbox"], env);
      expect(load).toThrow(
        new RegExp(`WEIR_DATABASE_URL has ${name},.*\n  WEIR_READ_DATABASE_URL has [^\n]*$`),
      );
      expect(load).not.toThrow("hunter2");
      expect(unknownVariables(env)).toEqual([expect.stringContaining(`${name} in WEIR_OUTBOXES (item 1)`)]);
    },
  );

  it.each(["PGHOSTADDR", "PGSERVICE", "PGSSLROOTCERT", "PGSSLCRL", "PGTARGETSESSIONATTRS"])(
    "names %s once",
    (name) => {
      expect(unknownVariables({ WEIR_DATABASE_URL: url, WEIR_READ_DATABASE_URL: url, [name]: "x" })).toEqual([
        expect.stringContaining(`${name} is ignored`),
      ]);
    },
  );

  it.each([
    ["channel-binding=require", /^channel-binding in .* ignored.* channel_binding$/],
    ["channelBinding=require", /^channelBinding in .* channel_binding$/],
    ["chanel_binding=require", /^chanel_binding in .* channel_binding$/],
    ["require-auth=scram-sha-256", /^require-auth in .* require_auth$/],
    ["slmode=require", /^slmode in .* sslmode$/],
    ["gss_enc_mode=require", /^gss_enc_mode in .* gssencmode$/],
    ["encrypt=true", /^encrypt in .* ignored/],
    ["application_name=a?sslmode=require", /^sslmode in .* ignored.* & before it$/],
    ["application_name=a&amp;channel_binding=require", /^channel_binding in .* & before it$/],
  ])("says that %s protects nothing", (query, warning) => {
    expect(() => loadConfig(["database"], { WEIR_DATABASE_URL: `${url}?${query}` })).toThrow("would ignore");
    expect(unknownVariables({ WEIR_OUTBOXES: `shop=${url}?${query}` })).toEqual([
      expect.stringMatching(warning),
    ]);
  });

  it("names the variable that a misspelt one stands for", () => {
    expect(unknownVariables({ PGCHANNEL_BINDING: "require" })).toEqual([
      "PGCHANNEL_BINDING is ignored; did you mean PGCHANNELBINDING?",
    ]);
  });

  it("says nothing of what is read, or makes no difference", () => {
    const read = "ssl=true&sslmode=require&sslrootcert=a&sslpassword=b&ssl_min_protocol_version=TLSv1.3";
    const harmless =
      "sslsni=1&sslcompression=0&target_session_attrs=any&connect_timeout=5&sslcrl=&password=a&user=b&channel_binding=require";
    const env = { WEIR_DATABASE_URL: `${url}?${read}&${harmless}`, PGSSLMODE: "require", PGSSLCRL: "" };
    expect(unknownVariables(env)).toEqual([]);
    expect(loadConfig(["database"], env).database.url).toBe(env.WEIR_DATABASE_URL);
  });
});
