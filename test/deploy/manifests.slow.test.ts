import { randomBytes } from "node:crypto";
import { cpSync, mkdtempDisposableSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { parseAllDocuments, stringify } from "yaml";

import { groupsInUse, loadConfig } from "#runtime/config.ts";
import { SETTINGS } from "#runtime/settings.ts";
import { eventLogKind } from "#runtime/settings/event-log/kind.ts";
import { type AnyGroup } from "#runtime/settings/setting.ts";
import { SETTINGS as SERVER } from "../../server/context.ts";
import { SETTINGS as WORKERS } from "../../workers/context.ts";
import { RULES } from "./files.ts";
import { DEPLOY, findProgram, run } from "../support/programs/find.ts";

// None of these programs contacts a container engine or a cluster.
const compose = findProgram("version", ["docker-compose"], ["docker", "compose"]);
const helm = findProgram("version", ["helm"]);

/** Reads an environment's settings as a server and a worker would, and returns what they choose. */
function choicesOf(env: Record<string, string>) {
  const groups = groupsInUse([...SERVER, ...WORKERS], env);
  return { log: eventLogKind(loadConfig(groups, env)), usesJwt: groups.includes("jwt") };
}

describe.skipIf(compose === undefined)("the compose file", () => {
  interface Service {
    readonly environment: Record<string, string>;
    readonly depends_on?: object;
    readonly ports?: readonly { readonly host_ip?: string }[];
  }

  const secrets = {
    POSTGRES_PASSWORD: randomBytes(16).toString("hex"),
    GRAFANA_PASSWORD: randomBytes(16).toString("hex"),
    WEIR_SECRET_KEYS: randomBytes(32).toString("base64"),
  };

  async function services(
    variables: Record<string, string>,
    ...more: string[]
  ): Promise<Record<string, Service>> {
    const files = ["compose.yaml", ...more].flatMap((name) => ["--file", join(DEPLOY, name)]);
    const file = [...files, "--env-file", "/dev/null"];
    return JSON.parse(await run(compose!, [...file, "config", "--format", "json"], variables)).services;
  }

  test("gives the server and the workers valid settings", async () => {
    const WEIR_JWT_SECRET = randomBytes(32).toString("hex");
    const { server, workers } = await services({ ...secrets, WEIR_JWT_SECRET });
    expect(choicesOf(server!.environment)).toEqual({ log: "kafka", usesJwt: true });
    expect(loadConfig(SERVER, server!.environment).jwt).toMatchObject({
      algorithm: "HS256",
      issuer: "weir-dev",
    });
    expect(loadConfig(SERVER, server!.environment).http).toMatchObject({ port: 8080, metricsPort: 9100 });
    expect(loadConfig(WORKERS, workers!.environment).workers.port).toBe(9101);
  });

  test("runs on PostgreSQL alone, with API keys", async () => {
    const { migrate, server, workers, kafka } = await services(secrets, "compose.no-kafka.yaml");
    for (const service of [migrate, server, workers])
      expect(choicesOf(service!.environment)).toEqual({ log: "postgres", usesJwt: false });
    expect(Object.keys(migrate!.depends_on!)).toEqual(["postgres"]);
    expect(kafka).toBeUndefined();
  });

  test("gives every process the same OpenSearch, and publishes no port of it", async () => {
    const { migrate, server, workers, opensearch } = await services(secrets, "compose.opensearch.yaml");
    for (const service of [migrate, server, workers])
      expect(loadConfig(["opensearch", "database"], service!.environment).opensearch.cluster).toMatchObject({
        urls: [expect.stringContaining("//opensearch:9200")],
        replicas: 0,
      });
    expect(opensearch!.ports).toBeUndefined();
  });

  test("publishes ports on loopback only", async () => {
    const ports = Object.values(await services(secrets)).flatMap((service) => service.ports ?? []);
    expect(new Set(ports.map((port) => port.host_ip))).toEqual(new Set(["127.0.0.1"]));
  });

  test.each(Object.keys(secrets))("has no default for %s", async (name) => {
    await expect(services({ ...secrets, [name]: "" })).rejects.toThrow(`${name} is missing a value`);
  });
});

describe.skipIf(helm === undefined)("the Helm chart", () => {
  const chart = join(DEPLOY, "helm/weir");
  const required = {
    image: { repository: "registry.example/weir" },
    existingSecret: "weir-secrets",
    settings: {
      WEIR_KAFKA_BROKERS: "kafka-1:9092,kafka-2:9092",
      WEIR_JWT_ALGORITHM: "RS256",
      WEIR_JWKS_URL: "https://issuer.example/jwks.json",
      WEIR_JWT_AUDIENCE: "weir",
    },
  };

  const flags = (values: object): string[] =>
    Object.entries({ ...required, ...values }).map(
      ([key, value]) => `--set-json=${key}=${JSON.stringify(value)}`,
    );

  /** The manifests by kind and name, such as "Service/weir-server". */
  async function render(values: object = {}) {
    const text = await run(helm!, ["template", "weir", chart, ...flags(values)]);
    const manifests = parseAllDocuments(text).map((document) => document.toJS());
    return Object.fromEntries(manifests.map((each) => [`${each.kind}/${each.metadata.name}`, each]));
  }

  async function settingsOf(component: string, values: object = {}): Promise<Record<string, string>> {
    return environmentOf((await render(values))[`Deployment/weir-${component}`]);
  }

  function environmentOf({ spec }: Awaited<ReturnType<typeof render>>[string]): Record<string, string> {
    const env: { name: string; value: string }[] = spec.template.spec.containers[0].env;
    return Object.fromEntries(env.map(({ name, value }) => [name, value]));
  }

  test("passes helm lint", async () => {
    const args = [
      "lint",
      "--strict",
      chart,
      ...flags({ podMonitor: { enabled: true }, prometheusRule: { enabled: true } }),
    ];
    expect(await run(helm!, args)).toContain("0 chart(s) failed");
  });

  test("migrates first, and runs each command with the referenced Secret", async () => {
    const manifests = await render();
    expect(manifests["Job/weir-migrate"].metadata.annotations["helm.sh/hook"]).toBe(
      "pre-install,pre-upgrade",
    );
    for (const name of ["Job/weir-migrate", "Deployment/weir-server", "Deployment/weir-workers"]) {
      expect(manifests[name].spec.template.spec).toMatchObject({
        securityContext: { runAsNonRoot: true },
        containers: [{ args: [name.split("-")[1]], envFrom: [{ secretRef: { name: "weir-secrets" } }] }],
      });
    }
  });

  test("confirms a retention after the migration, only if the values name its settings", async () => {
    expect(Object.keys(await render())).not.toContain("Job/weir-confirm");
    const confirmRetention = "WEIR_RETENTION=30d WEIR_RETENTION_DROP=true";
    const manifests = await render({ migrate: { confirmRetention } });
    const job = manifests["Job/weir-confirm"];
    expect(job.metadata.annotations).toEqual({
      ...manifests["Job/weir-migrate"].metadata.annotations,
      "helm.sh/hook-weight": "1",
    });
    expect(job.spec.template.spec.containers[0].args).toEqual([
      "retention",
      "confirm",
      "--yes",
      "--only",
      confirmRetention,
    ]);
    expect(environmentOf(job)).toEqual(environmentOf(manifests["Job/weir-migrate"]));
  });

  test("points the service, the budgets and the monitor at the right pods", async () => {
    const manifests = await render({ podMonitor: { enabled: true, labels: { release: "monitoring" } } });
    const labels = (component: string) =>
      manifests[`Deployment/weir-${component}`].spec.template.metadata.labels;
    expect(labels("server")).not.toEqual(labels("workers"));
    expect(manifests["Service/weir-server"].spec.selector).toEqual(labels("server"));
    const monitor = manifests["PodMonitor/weir-metrics"];
    expect(monitor.metadata.labels.release).toBe("monitoring");
    for (const component of ["server", "workers"]) {
      const budget = manifests[`PodDisruptionBudget/weir-${component}`];
      expect(budget.spec.selector.matchLabels).toEqual(labels(component));
      expect(labels(component)).toMatchObject(monitor.spec.selector.matchLabels);
    }
  });

  test("installs the alert rules on request, with links to the given runbook", async () => {
    const rulesOf = async (prometheusRule: object) =>
      (await render({ prometheusRule }))["PrometheusRule/weir-alerts"]?.spec.groups.flatMap(
        ({ rules }: { rules: object[] }) => rules,
      );
    expect(await rulesOf({})).toBeUndefined();
    expect(await rulesOf({ enabled: true })).toEqual(RULES);
    const runbookUrl = "https://manual.example/operating/runbook.html";
    expect(await rulesOf({ enabled: true, runbookUrl })).toMatchObject(
      RULES.map(({ annotations }) => ({
        annotations: { runbook_url: `${runbookUrl}#${annotations.runbook_url.split("#")[1]}` },
      })),
    );
    await expect(rulesOf({ enabled: true, runbookUrl: "manual.example" })).rejects.toThrow("runbookUrl");
  });

  test("adds servers for the public internet on request, behind a service of their own", async () => {
    expect(await render()).not.toHaveProperty(["Service/weir-portal"]);
    const values = { portal: { replicas: 2 } };
    const manifests = await render(values);
    const { metadata, spec } = manifests["Deployment/weir-portal"].spec.template;
    expect(spec.containers[0]).toMatchObject({
      args: ["server"],
      ports: [{ name: "api" }, { name: "metrics" }],
    });
    expect(manifests["Service/weir-portal"].spec.selector).toEqual(metadata.labels);
    expect(await settingsOf("portal", values)).toHaveProperty("WEIR_TENANTS_ONLY", "true");
    expect(await settingsOf("server", values)).not.toHaveProperty("WEIR_TENANTS_ONLY");
  });

  test("gives valid settings, with the ports that the probes use and time to stop", async () => {
    const secret = { WEIR_DATABASE_URL: "postgres://db.example/weir" };
    const server = loadConfig(SERVER, { ...(await settingsOf("server")), ...secret });
    const workers = loadConfig(WORKERS, { ...(await settingsOf("workers")), ...secret });
    const manifests = await render();
    for (const [component, port] of [
      ["server", server.http.metricsPort],
      ["workers", workers.workers.port],
    ] as const) {
      const { spec } = manifests[`Deployment/weir-${component}`].spec.template;
      expect(spec.terminationGracePeriodSeconds * 1_000).toBeGreaterThan(server.process.stopTimeoutMs);
      expect(spec.containers[0]).toMatchObject({
        ports: expect.arrayContaining([{ name: "metrics", containerPort: port }]),
        livenessProbe: { httpGet: { path: "/healthz", port: "metrics" } },
        readinessProbe: { httpGet: { path: "/readyz", port: "metrics" } },
      });
    }
  });

  test("runs on PostgreSQL alone, with API keys, unless the settings say otherwise", async () => {
    const secret = {
      WEIR_DATABASE_URL: "postgres://db.example/weir",
      WEIR_SECRET_KEYS: randomBytes(32).toString("base64"),
    };
    for (const [values, expected] of [
      [{ settings: {} }, { log: "postgres", usesJwt: false }],
      [{}, { log: "kafka", usesJwt: true }],
    ] as const) {
      const manifests = await render(values);
      for (const name of ["Job/weir-migrate", "Deployment/weir-server", "Deployment/weir-workers"])
        expect(choicesOf({ ...environmentOf(manifests[name]), ...secret })).toEqual(expected);
    }
  });

  test("lets a component override a setting, and writes numbers and booleans as text", async () => {
    const values = {
      settings: { WEIR_CONSOLE: true, WEIR_PRODUCER_QUEUE: 1_000_000 },
      server: { settings: { WEIR_CONSOLE: false } },
    };
    const [server, workers] = [await settingsOf("server", values), await settingsOf("workers", values)];
    expect(server).toMatchObject({ WEIR_CONSOLE: "false", WEIR_PRODUCER_QUEUE: "1000000" });
    expect(workers).toMatchObject({ WEIR_CONSOLE: "true", WEIR_PRODUCER_QUEUE: "1000000" });
  });

  test("fits PostgreSQL's default limit while every pod runs beside its replacement", async () => {
    const deployments = Object.values(await render()).filter(({ kind }) => kind === "Deployment");
    const connections = deployments.map(
      (each) => 2 * each.spec.replicas * Number(environmentOf(each)["WEIR_DATABASE_CONNECTIONS"]),
    );
    // Three of the 100 are reserved for superusers.
    expect(connections.reduce((sum, each) => sum + each)).toBeLessThanOrEqual(97);
  });

  test("leaves the number of connections to values that set it, or the size of a pool", async () => {
    const values = {
      server: { settings: { WEIR_DATABASE_CONNECTIONS: 30 } },
      workers: { settings: { WEIR_DATABASE_POOL: 20 } },
    };
    expect(await settingsOf("server", values)).toHaveProperty("WEIR_DATABASE_CONNECTIONS", "30");
    expect(await settingsOf("workers", values)).not.toHaveProperty("WEIR_DATABASE_CONNECTIONS");
  });

  test("tells no replicas from an unset number", async () => {
    const manifests = await render({ server: { replicas: 0 }, workers: { replicas: null } });
    expect(manifests["Deployment/weir-server"].spec.replicas).toBe(0);
    expect(manifests["Deployment/weir-workers"].spec).not.toHaveProperty("replicas");
  });

  test("adds labels, variables and security settings to every pod", async () => {
    const variable = { name: "WEIR_DATABASE_URL", valueFrom: { secretKeyRef: { name: "db", key: "uri" } } };
    const manifests = await render({
      podLabels: { team: "events" },
      env: [variable],
      podSecurityContext: { fsGroup: 2_000 },
      securityContext: { readOnlyRootFilesystem: false },
    });
    for (const name of ["Job/weir-migrate", "Deployment/weir-server", "Deployment/weir-workers"]) {
      const { metadata, spec } = manifests[name].spec.template;
      expect(metadata.labels).toMatchObject({ team: "events", "app.kubernetes.io/name": "weir" });
      expect(spec.containers[0].env[0]).toEqual(variable);
      expect(spec).toMatchObject({
        securityContext: { fsGroup: 2_000, runAsNonRoot: true },
        containers: [{ securityContext: { readOnlyRootFilesystem: false, allowPrivilegeEscalation: false } }],
      });
    }
  });

  test("delays stopping a server, unless the settings say otherwise", async () => {
    expect(await settingsOf("server")).toMatchObject({ WEIR_STOP_DELAY: "5s" });
    const values = { settings: { WEIR_STOP_DELAY: "8s" } };
    expect(await settingsOf("server", values)).toMatchObject({ WEIR_STOP_DELAY: "8s" });
  });

  test.each([
    [20261226, "20261226"],
    ["1.10", "1.10"],
  ])("uses the image tag %j as written", async (tag, expected) => {
    const { spec } = (await render({ image: { ...required.image, tag } }))["Deployment/weir-server"];
    expect(spec.template.spec.containers[0].image).toBe(`registry.example/weir:${expected}`);
  });

  test("sets the service's appProtocol only on request", async () => {
    const portsOf = async (service: object) => (await render({ service }))["Service/weir-server"].spec.ports;
    const port = { name: "api", port: 8080, targetPort: "api" };
    expect(await portsOf({})).toEqual([port]);
    const appProtocol = "kubernetes.io/h2c";
    expect(await portsOf({ appProtocol })).toEqual([{ ...port, appProtocol }]);
  });

  test.each([true, false])("works as a subchart with enabled: %s", async (enabled) => {
    using parent = mkdtempDisposableSync(join(tmpdir(), "weir-chart-"));
    const dependencies = [{ name: "weir", version: "*", condition: "weir.enabled" }];
    const manifest = { apiVersion: "v2", name: "shop", version: "1.0.0", dependencies };
    writeFileSync(join(parent.path, "Chart.yaml"), stringify(manifest));
    writeFileSync(join(parent.path, "values.yaml"), stringify({ weir: { ...required, enabled } }));
    cpSync(chart, join(parent.path, "charts/weir"), { recursive: true });
    const text = await run(helm!, ["template", "shop", parent.path]);
    expect(text.includes("name: shop-weir-server")).toBe(enabled);
  });

  test("refuses exactly the secret settings as values", async () => {
    const fixed = await settingsOf("workers", { settings: {} });
    const all = Object.values<AnyGroup>(SETTINGS)
      .flatMap((group) => Object.values(group.settings))
      .filter(({ name }) => !(name in fixed));
    const secrets = all.flatMap(({ name, secret }) => (secret ? [name] : [])).toSorted();
    const settings = Object.fromEntries(all.map(({ name }) => [name, "x"]));
    await expect(render({ settings })).rejects.toThrow(`existingSecret names: ${secrets.join(", ")}\n`);
  });

  test.each([
    [{ existingSecret: "" }, "Set existingSecret"],
    [{ image: { repository: "" } }, "Set image.repository"],
    [{ image: { ...required.image, tag: 1.1 } }, "Put image.tag in quotes"],
    [{ settings: { WEIR_PORT: 80 } }, "The chart sets WEIR_PORT"],
    [{ env: [{ name: "WEIR_PORT", value: "80" }] }, "The chart sets WEIR_PORT"],
    [{ env: [{ name: "WEIR_STOP_DELAY", value: "1s" }] }, "WEIR_STOP_DELAY is set twice"],
    [{ env: [{ name: "WEIR_SECRET_KEYS", value: "x" }] }, "Move these settings to the Secret"],
    [{ podLabels: { "app.kubernetes.io/name": "x" } }, "Remove it from podLabels"],
    [{ server: { replica: 3 } }, /server.*replica\b.*not allowed/],
  ])("explains what is wrong with %j", async (values, message) => {
    await expect(render(values)).rejects.toThrow(message);
  });
});
