import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { beforeAll, describe, type TestContext, test } from "vitest";

import { createCertificate } from "../../support/certificate.ts";
import { startReceiver } from "../../support/deliveries/receiver.ts";
import { INSTALL_MS } from "../../support/install-limit.ts";
import { ROOT } from "../../support/markdown.ts";
import { createProject, type ScratchProject } from "../../support/sdk/installed.ts";
import { startTlsProxy, type TlsProxy } from "../../support/sdk/tls-proxy.ts";
import { createClients } from "../../support/server/clients.ts";
import { startWeir, type Weir } from "../../support/weir.ts";
import { installPackage, project as pythonProject, python } from "../python.ts";

// Every client, with its default timeouts, behind a proxy that reloads and whose connections then go silent.

/** A call that stalls lasts until its timeout of ten seconds. */
const NO_STALL = { timeout: 9_000 };
const A_MINUTE = { timeout: 60_000 };

const certificate = createCertificate();
let project: ScratchProject;
let weir: Weir;
let token: string;

beforeAll(async () => {
  await using stack = new AsyncDisposableStack();
  project = stack.use(createProject());
  project.write("ca.pem", certificate.certificate);
  if (!("missing" in python)) stack.defer(await installPackage());
  weir = stack.use(await startWeir({ serve: true }));
  token = await weir.token();
  const started = stack.move();
  return () => started.disposeAsync();
}, INSTALL_MS);

/** Starts a program that reaches Weir through the proxy, and kills it when the test ends. */
function start({ onTestFinished }: TestContext, proxy: TlsProxy, command: string, ...args: string[]) {
  const ca = join(project.folder, "ca.pem");
  const child = spawn(command, args, {
    cwd: project.folder,
    env: {
      WEIR_URL: proxy.baseUrl,
      WEIR_TOKEN: token,
      SHOP_KEY: token,
      NODE_EXTRA_CA_CERTS: ca,
      SSL_CERT_FILE: ca,
    },
  });
  onTestFinished(() => void child.kill("SIGKILL"));
  let output = "";
  for (const stream of [child.stdout, child.stderr]) stream.on("data", (text: Buffer) => (output += text));
  return { child, output: () => output };
}

interface Client {
  publish(id: string): void;
  /** For each of publishing, tailing and consuming, whether it has come to this event. */
  progress(id: string): readonly boolean[];
  output(): string;
}

async function expectToKeepUp({ expect }: TestContext, proxy: TlsProxy, client: Client): Promise<void> {
  async function pass(ids: readonly string[], limit: { timeout: number }): Promise<void> {
    for (const id of ids) client.publish(id);
    const missing = (): string[] => ids.filter((id) => client.progress(id).includes(false));
    await expect
      .poll(() => missing().length > 0 && `${missing().join()}\n${client.output()}`, limit)
      .toBe(false);
  }
  await pass(["burst-1"], A_MINUTE);
  for (const id of ["reload-1", "reload-2", "reload-3", "reload-4", "reload-5"]) {
    proxy.reload();
    await pass([id], NO_STALL);
  }
  await pass(["burst-2"], NO_STALL);
  proxy.silence();
  await pass(["silence-1", "silence-2", "silence-3"], A_MINUTE);
}

/** Returns the arguments of program.ts and program.py. */
async function subscribe(name: string): Promise<[source: string, subscription: string]> {
  await createClients(weir.baseUrl, token).subscriptions.createSubscription({
    subscriptionId: name,
    subscription: { filter: `source = "/${name}"`, destination: { case: "pull", value: {} } },
  });
  return [`/${name}`, name];
}

function clientOf({ child, output }: ReturnType<typeof start>, hasTailed: (id: string) => boolean): Client {
  const has = (line: string): boolean => output().includes(`${line}\n`);
  return {
    publish: (id) => void child.stdin.write(`${id}\n`),
    progress: (id) => [has(`published ${id}`), hasTailed(id), has(`consumed ${id}`)],
    output,
  };
}

describe.concurrent("a reload stalls nothing, and silence loses nothing,", { timeout: 240_000 }, () => {
  test("with the TypeScript SDK", async (context) => {
    using proxy = await startTlsProxy(weir.baseUrl, certificate, 50);
    const args = [join(import.meta.dirname, "program.ts"), ...(await subscribe("node"))];
    const program = start(context, proxy, process.execPath, ...args);
    await context.expect.poll(program.output, A_MINUTE).toContain("opened");
    const hasTailed = (id: string): boolean => program.output().includes(`tailed ${id}\n`);
    await expectToKeepUp(context, proxy, clientOf(program, hasTailed));
  });

  test("with the weir command", async (context) => {
    using proxy = await startTlsProxy(weir.baseUrl, certificate, 50);
    await using receiver = await startReceiver();
    const source = "/cli";
    const run = (...args: string[]) =>
      start(context, proxy, process.execPath, join(ROOT, "cli/weir.mjs"), ...args);
    const send = run("send", "-");
    const tail = run("tail", `source = "${source}"`, "--from", "now-1h");
    const listen = run("listen", `source = "${source}"`, "--forward-to", receiver.url);
    await context.expect.poll(listen.output, A_MINUTE).toContain("Ready.");
    await expectToKeepUp(context, proxy, {
      publish(id) {
        const event = { specversion: "1.0", source, type: "t", id, time: new Date() };
        send.child.stdin.write(`${JSON.stringify(event)}\n`);
      },
      progress: (id) => [
        tail.output().includes(`"${id}"`),
        receiver.requests.some(({ body }) => body.includes(`"${id}"`)),
      ],
      output: () => send.output() + tail.output() + listen.output(),
    });
    send.child.stdin.end();
    context.expect(await once(send.child, "exit")).toEqual([0, null]);
  });

  test.skipIf("missing" in python).for(["blocking", "async"])(
    "with Python's %s client",
    async (kind, context) => {
      using proxy = await startTlsProxy(weir.baseUrl, certificate, 50);
      const run = (...args: string[]) =>
        start(context, proxy, join(pythonProject, ".venv/bin/python"), ...args);
      const names = await subscribe(kind === "blocking" ? "shop" : "python");
      const program = run(join(import.meta.dirname, "program.py"), ...names, kind);
      const tail = kind === "blocking" ? run(join(pythonProject, "tail.py")) : program;
      await context.expect.poll(tail.output, A_MINUTE).toContain("opened");
      const hasTailed = (id: string): boolean => tail.output().includes(`"${id}"`);
      await expectToKeepUp(context, proxy, clientOf(program, hasTailed));
    },
  );
});
