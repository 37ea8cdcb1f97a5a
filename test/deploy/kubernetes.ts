import { generateKeyPairSync, randomUUID } from "node:crypto";
import { mkdtempDisposableSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { type Child, startChild, untilReady } from "../../dev/process/child.ts";
import { freePort } from "../../dev/process/ports.ts";
import { run } from "../support/programs/find.ts";

/** A Kubernetes API server on loopback. It has no controllers or nodes, so it stores objects and runs nothing. */
export interface Kubernetes extends AsyncDisposable {
  /** Runs a client that knows only this server. */
  run(program: "helm" | "kubectl", ...args: string[]): Promise<string>;
  /** Writes a temporary file, and returns its path. */
  write(name: string, text: string): string;
}

/** Starts etcd and kube-apiserver from the PATH. */
export async function startKubernetes(): Promise<Kubernetes> {
  await using stack = new AsyncDisposableStack();
  const { path: folder } = stack.use(mkdtempDisposableSync(join(tmpdir(), "weir-kubernetes-")));
  function write(name: string, text: string): string {
    writeFileSync(join(folder, name), text, { mode: 0o600 });
    return join(folder, name);
  }
  async function start(command: string, flags: Readonly<Record<string, string | number>>): Promise<Child> {
    const args = Object.entries(flags).map(([name, value]) => `--${name}=${value}`);
    const logFile = join(folder, `${command}.log`);
    const env = { PATH: process.env["PATH"] };
    const child = await startChild({ name: command, command, args, env, logFile, graceMs: 2_000 });
    return stack.adopt(child, () => child.stop());
  }

  const port = await freePort(3);
  const [etcd, peer] = [`http://127.0.0.1:${port + 1}`, `http://127.0.0.1:${port + 2}`];
  await start("etcd", {
    "data-dir": join(folder, "etcd"),
    "listen-client-urls": etcd,
    "advertise-client-urls": etcd,
    "listen-peer-urls": peer,
    "initial-advertise-peer-urls": peer,
    "initial-cluster": `default=${peer}`,
  });
  const [server, token] = [`https://127.0.0.1:${port}`, randomUUID()];
  const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 2_048 });
  const key = write("key.pem", privateKey.export({ type: "pkcs1", format: "pem" }));
  const apiServer = await start("kube-apiserver", {
    "etcd-servers": etcd,
    "bind-address": "127.0.0.1",
    "advertise-address": "127.0.0.1",
    "secure-port": port,
    "cert-dir": folder,
    "token-auth-file": write("tokens.csv", `${token},test,test,system:masters\n`),
    "authorization-mode": "RBAC",
    "service-account-issuer": server,
    "service-account-key-file": key,
    "service-account-signing-key-file": key,
    "service-cluster-ip-range": "10.0.0.0/24",
    // It would reject a loopback address.
    "endpoint-reconciler-type": "none",
    // No controller creates the default account.
    "disable-admission-plugins": "ServiceAccount",
  });
  const config = {
    apiVersion: "v1",
    kind: "Config",
    clusters: [{ name: "test", cluster: { server, "certificate-authority": join(folder, "apiserver.crt") } }],
    users: [{ name: "test", user: { token } }],
    contexts: [{ name: "test", context: { cluster: "test", user: "test", namespace: "weir" } }],
    "current-context": "test",
  };
  const kubeconfig = `--kubeconfig=${write("kubeconfig", JSON.stringify(config))}`;
  const runClient: Kubernetes["run"] = (program, ...args) =>
    run([program, kubeconfig], args, { HOME: folder });
  const isReady = () =>
    runClient("kubectl", "get", "--raw=/readyz").then(
      () => true,
      () => false,
    );
  await untilReady(apiServer, isReady, { timeoutMs: 120_000 });
  await runClient("kubectl", "create", "namespace", "weir");
  const owned = stack.move();
  return { run: runClient, write, [Symbol.asyncDispose]: () => owned.disposeAsync() };
}
