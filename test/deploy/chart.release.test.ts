import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";

import { type Kubernetes, startKubernetes } from "./kubernetes.ts";
import { DEPLOY, findProgram } from "../support/programs/find.ts";

const programs = [
  findProgram("version", ["helm"]),
  findProgram("--help", ["kubectl"]),
  findProgram("--version", ["kube-apiserver"]),
  findProgram("--version", ["etcd"]),
];

const CHART = join(DEPLOY, "helm/weir");
const REQUIRED = { image: { repository: "registry.example/weir" }, existingSecret: "weir" };
const CUSTOMISED = {
  portal: { replicas: 1 },
  service: { appProtocol: "kubernetes.io/h2c" },
  podLabels: { team: "events" },
  env: [{ name: "NODE_IP", valueFrom: { fieldRef: { fieldPath: "status.hostIP" } } }],
  podSecurityContext: { runAsUser: 1_000_680_000, fsGroup: 2_000 },
  securityContext: { readOnlyRootFilesystem: false },
};

describe.skipIf(programs.includes(undefined))("the Helm chart on an API server", { timeout: 60_000 }, () => {
  let cluster: Kubernetes;
  const kubectl = (words: string, ...more: string[]) => cluster.run("kubectl", ...words.split(" "), ...more);
  const helm = (words: string, values: object) =>
    cluster.run(
      "helm",
      ...words.split(" "),
      CHART,
      "--values",
      cluster.write("values.json", JSON.stringify({ ...REQUIRED, ...values })),
    );
  // Nothing would run the migration job.
  const upgrade = (values: object) => helm("upgrade --install --no-hooks weir", values);

  beforeAll(async () => {
    cluster = await startKubernetes();
    await kubectl("label namespace weir pod-security.kubernetes.io/warn=restricted");
  }, 150_000);
  afterAll(() => cluster[Symbol.asyncDispose]());

  async function validate(values: object): Promise<string> {
    const file = cluster.write("manifests.yaml", await helm("template checked", values));
    return kubectl("create --dry-run=server --validate=strict --warnings-as-errors --filename", file);
  }

  test("every object is valid, and meets the restricted Pod Security Standard", async () => {
    expect(await validate({})).toContain("job.batch/checked-weir-migrate created");
    expect(await validate(CUSTOMISED)).toContain("deployment.apps/checked-weir-portal created");
    await expect(validate({ podSecurityContext: { runAsNonRoot: false } })).rejects.toThrow("PodSecurity");
  });

  test("an upgrade keeps the replicas that an autoscaler has set, once the values leave them unset", async () => {
    const replicas = () => kubectl("get deployments --output=jsonpath={.items[*].spec.replicas}");
    await upgrade({ portal: { replicas: 1 } });
    expect(await replicas()).toBe("1 2 2");
    await kubectl("scale deployments --all --replicas=5");
    const unset = { replicas: null };
    await upgrade({ ...CUSTOMISED, server: unset, workers: unset, portal: unset });
    expect(await replicas()).toBe("5 5 5");
  });
});
