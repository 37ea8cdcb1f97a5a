import { mkdtempDisposableSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { startChild, untilReady } from "../../dev/process/child.ts";
import { freePort } from "../../dev/process/ports.ts";
import { read } from "./files.ts";

/** A reverse proxy with TLS on loopback. */
export interface Proxy extends AsyncDisposable {
  readonly url: string;
}

interface Place {
  readonly folder: string;
  readonly port: number;
  /** Reads a file of deploy/, with this place's host name, paths and Weir. */
  readonly adapt: (path: string) => string;
}

/** Each writes the proxy's configuration into the folder, and returns the program's arguments. */
const CONFIGURE = {
  nginx({ folder, port, adapt }: Place): string[] {
    const site = replaceOnce(
      // nginx never avoids its only server, so the same Weir counts as two.
      adapt("nginx/weir.conf").replace(/^ +server \d.*\n/m, "$&$&"),
      "listen 443 ssl http2",
      `listen 127.0.0.1:${port} ssl http2`,
    );
    const paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(
      (name) => `${name}_temp_path ${name};`,
    );
    // A worker process would outlive a master process that is killed.
    const main = `daemon off; master_process off; pid nginx.pid; error_log stderr info; events {}
      http { access_log off; ${paths.join(" ")}\n${site} }`;
    writeFileSync(join(folder, "nginx.conf"), main);
    return ["-p", folder, "-c", "nginx.conf", "-e", "stderr"];
  },
  traefik({ folder, port, adapt }: Place): string[] {
    const main = replaceOnce(adapt("traefik/traefik.yaml"), '":443"', `"127.0.0.1:${port}"`);
    // By default, Traefik asks the internet for its latest release.
    const offline = "global: { checkNewVersion: false, sendAnonymousUsage: false }";
    writeFileSync(join(folder, "traefik.yaml"), `${main}${offline}\n`);
    writeFileSync(join(folder, "weir.yaml"), adapt("traefik/weir.yaml"));
    return ["--configFile=traefik.yaml"];
  },
};

/** The name of a proxy's program. */
export type ProxyName = keyof typeof CONFIGURE;

function replaceOnce(text: string, from: string, to: string): string {
  if (text.split(from).length !== 2) throw new Error(`The configuration must contain ${from} exactly once.`);
  return text.replace(from, to);
}

/**
 * Starts a proxy from its files in deploy/, and changes only their addresses and paths. This process must trust the
 * certificate, which is fullchain.pem and privkey.pem in `certificateFolder`.
 */
export async function startProxy(
  name: ProxyName,
  weirUrl: string,
  certificateFolder: string,
): Promise<Proxy> {
  await using stack = new AsyncDisposableStack();
  const folder = stack.use(mkdtempDisposableSync(join(tmpdir(), `weir-${name}-`))).path;
  const port = await freePort();
  const adapt = (path: string): string =>
    read(path)
      .replaceAll("events.example.com", "localhost")
      .replaceAll("127.0.0.1:8080", new URL(weirUrl).host)
      .replaceAll("/etc/ssl/weir", certificateFolder)
      .replaceAll("/etc/traefik", folder);
  const args = CONFIGURE[name]({ folder, port, adapt });
  const logFile = join(folder, "proxy.log");
  const child = await startChild({ name, command: name, args, cwd: folder, logFile, graceMs: 2_000 });
  stack.defer(() => child.stop());
  const url = `https://localhost:${port}`;
  const isReady = async (): Promise<boolean> => (await fetch(`${url}/readyz`)).ok;
  await untilReady(child, () => isReady().catch(() => false), { timeoutMs: 30_000 });
  const owned = stack.move();
  return { url, [Symbol.asyncDispose]: () => owned.disposeAsync() };
}
