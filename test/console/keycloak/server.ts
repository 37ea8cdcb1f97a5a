import { execFileSync } from "node:child_process";
import { randomUUID } from "node:crypto";
import { cpSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { cacheFolder } from "../../../dev/broker/jars.ts";
import { startChild, untilReady } from "../../../dev/process/child.ts";
import { fetchWithMaven, UTF8_NAMES } from "../../../dev/process/maven.ts";
import { freePort } from "../../../dev/process/ports.ts";
import { INSTALL_MS } from "../../support/install-limit.ts";

const HOME = "keycloak-26.7.3";

/** A running Keycloak. Disposing stops it and deletes its data. */
export interface Keycloak extends AsyncDisposable {
  readonly url: string;
  readonly pid: number;
  /** Calls the admin API at a path below `/admin/realms`, and returns the parsed response. Rejects if the call fails. */
  admin<T = unknown>(method: string, path: string, body?: unknown): Promise<T>;
}

/** Returns the folder of a Keycloak that keeps its data in memory. Downloads and builds it the first time. */
async function fetchKeycloak(): Promise<string> {
  const folder = await fetchWithMaven(
    cacheFolder(),
    {
      prefix: "keycloak",
      title: "Keycloak",
      megabytes: 177,
      pom: join(import.meta.dirname, "pom.xml"),
      goal: (into) => [
        "dependency:unpack-dependencies",
        `-DoutputDirectory=${into}`,
        `-DmarkersDirectory=${into}`,
      ],
      // Keycloak would otherwise repeat this build at every start.
      finish: (into) =>
        void execFileSync(join(into, HOME, "bin/kc.sh"), ["build", "--db=dev-mem"], {
          env: { PATH: process.env["PATH"] },
          timeout: INSTALL_MS,
        }),
    },
    { say: (line) => process.stderr.write(`${line}\n`) },
  );
  return join(folder, HOME);
}

/** Starts a throwaway Keycloak on loopback. */
export async function startKeycloak(): Promise<Keycloak> {
  await using stack = new AsyncDisposableStack();
  const home = mkdtempSync(join(tmpdir(), "weir-keycloak-"));
  stack.defer(() => rmSync(home, { recursive: true, force: true }));
  // A copy, because Keycloak writes into its own folder.
  cpSync(await fetchKeycloak(), home, { recursive: true });

  const port = await freePort(2);
  const url = `http://127.0.0.1:${port}`;
  const password = randomUUID();
  const child = await startChild({
    name: "Keycloak",
    // Killing kc.sh would leave its Java running.
    command: "java",
    args: [
      "-Xmx768m",
      "-XX:+UseSerialGC",
      "-XX:TieredStopAtLevel=1",
      "-Djava.net.preferIPv4Stack=true",
      ...["util", "util.concurrent", "security", "lang"].map(
        (name) => `--add-opens=java.base/java.${name}=ALL-UNNAMED`,
      ),
      "-Djava.util.concurrent.ForkJoinPool.common.threadFactory=io.quarkus.bootstrap.forkjoin.QuarkusForkJoinWorkerThreadFactory",
      `-Dkc.home.dir=${home}`,
      "-jar",
      join(home, "lib/quarkus-run.jar"),
      "start",
      "--optimized",
      "--http-enabled=true",
      "--http-host=127.0.0.1",
      `--http-port=${port}`,
      `--hostname=${url}`,
      // A local cache opens no cluster port.
      "--cache=local",
    ],
    cwd: home,
    env: {
      PATH: process.env["PATH"],
      ...UTF8_NAMES,
      KC_HTTP_MANAGEMENT_HOST: "127.0.0.1",
      KC_HTTP_MANAGEMENT_PORT: String(port + 1),
      KC_BOOTSTRAP_ADMIN_USERNAME: "admin",
      KC_BOOTSTRAP_ADMIN_PASSWORD: password,
    },
    logFile: join(home, "keycloak.log"),
    graceMs: 0,
  });
  stack.defer(() => child.stop());

  const signIn = (): Promise<Response> =>
    fetch(`${url}/realms/master/protocol/openid-connect/token`, {
      method: "POST",
      body: new URLSearchParams({
        grant_type: "password",
        client_id: "admin-cli",
        username: "admin",
        password,
      }),
    });
  const isReady = (): Promise<boolean> =>
    signIn().then(
      ({ ok }) => ok,
      () => false,
    );
  await untilReady(child, isReady, { timeoutMs: 180_000 });

  const owned = stack.move();
  return {
    url,
    pid: child.pid,
    async admin<T>(method: string, path: string, body?: unknown) {
      const { access_token: token } = (await (await signIn()).json()) as { access_token: string };
      const response = await fetch(`${url}/admin/realms${path}`, {
        method,
        headers: { authorization: `Bearer ${token}`, "content-type": "application/json" },
        ...(body !== undefined && { body: JSON.stringify(body) }),
      });
      const text = await response.text();
      if (!response.ok) throw new Error(`${method} ${path} failed with ${response.status}: ${text}`);
      return JSON.parse(text || "null") as T;
    },
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
}
