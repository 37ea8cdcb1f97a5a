import { spawn } from "node:child_process";
import { mkdtempSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { INSTALL_MS } from "../install-limit.ts";
import { type Message, type Peer, type Read, type Sent } from "../../interop/peer.ts";

/** The time limit for a peer's response. */
const RESPONSE_MS = 25_000;

/** This machine cannot run a peer. The message says why. */
export class CannotRun extends Error {
  override readonly name = "CannotRun";
}

/** A peer, or the reason why this machine cannot run it. */
export type Offer<T = Peer> = { readonly peer: T } | { readonly missing: string };

/**
 * Prepares a peer. If the machine cannot run it, prints a notice so that its tests can be skipped. With
 * WEIR_TEST_INTEROP=required, throws instead.
 */
export async function offer<T>(name: string, prepare: () => Promise<T>): Promise<Offer<T>> {
  try {
    return { peer: await prepare() };
  } catch (error) {
    if (!(error instanceof CannotRun) || process.env["WEIR_TEST_INTEROP"] === "required") throw error;
    const missing = error.message;
    const note = "Set WEIR_TEST_INTEROP=required to make this a failure.";
    process.stderr.write(`\nSKIPPED: the tests with ${name}. ${missing}\n${note}\n\n`);
    return { missing };
  }
}

/** Installs a requirements file for this run from pip's configured index, and returns the environment that finds it. */
export async function installPython(requirements: string): Promise<Readonly<Record<string, string>>> {
  const packages = mkdtempSync(join(tmpdir(), "weir-python-"));
  const isNewEnough = "import sys; sys.exit(sys.version_info < (3, 10))";
  await need("python3", ["-c", isNewEnough], "Python 3.10 or newer");
  const install = [
    "-m",
    "pip",
    "install",
    "--quiet",
    "--no-input",
    "--disable-pip-version-check",
    "--no-compile",
  ];
  const limits = ["--retries", "1", "--timeout", "20"];
  const what = ["--target", packages, "--requirement", requirements];
  await need("python3", [...install, ...limits, ...what], `the packages in ${requirements}`);
  return { PYTHONPATH: packages, PYTHONUTF8: "1" };
}

/** Python's `cloudevents`. */
export async function preparePython(): Promise<Peer> {
  const folder = join(import.meta.dirname, "../../interop/python");
  return createPeer(
    "python3",
    [join(folder, "peer.py")],
    await installPython(join(folder, "requirements.txt")),
  );
}

/** Go's `sdk-go`, built for this run from the module cache or the configured proxy. */
export async function prepareGo(): Promise<Peer> {
  const cwd = join(import.meta.dirname, "../../interop/go");
  const program = join(mkdtempSync(join(tmpdir(), "weir-go-")), "peer");
  // Keeps Go from downloading another toolchain if go.mod requires a newer one.
  const env = { GOTOOLCHAIN: "local" };
  await need("go", ["mod", "download"], "the modules of test/interop/go/go.mod", { cwd, env });
  // VCS stamping runs git, which fails if the checkout belongs to another user.
  const built = await run("go", ["build", "-buildvcs=false", "-o", program, "."], { cwd, env });
  if (built.code === undefined) throw new CannotRun(`go build ${built.output}`);
  if (built.code !== 0) throw new Error(`test/interop/go does not compile:\n${built.output}`);
  return createPeer(program, []);
}

interface Options {
  readonly timeout?: number;
  readonly cwd?: string;
  readonly env?: Readonly<Record<string, string>>;
  readonly input?: string;
}

interface RunResult {
  /** Undefined if the program was not found or timed out. */
  readonly code: number | undefined;
  readonly stdout: string;
  /** The combined stdout and stderr. If there is no exit code, also the reason. */
  readonly output: string;
}

/** Runs a program to its end. Never rejects. */
export function run(
  command: string,
  args: readonly string[],
  { cwd, env, input = "", timeout = INSTALL_MS }: Options,
): Promise<RunResult> {
  const { promise, resolve } = Promise.withResolvers<RunResult>();
  const child = spawn(command, args, {
    cwd,
    env: { ...process.env, ...env },
    timeout,
    killSignal: "SIGKILL",
  });
  const [stdout, all]: [Buffer[], Buffer[]] = [[], []];
  child.stdout.on("data", (chunk: Buffer) => {
    stdout.push(chunk);
    all.push(chunk);
  });
  child.stderr.on("data", (chunk: Buffer) => all.push(chunk));
  child.once("error", ({ message }) => resolve({ code: undefined, stdout: "", output: message }));
  child.once("close", (code, signal) => {
    const output = Buffer.concat(all).toString().trim();
    const ended = code === null ? `was killed by ${signal} (time limit ${timeout} ms). ${output}` : output;
    resolve({ code: code ?? undefined, stdout: Buffer.concat(stdout).toString(), output: ended });
  });
  // A program that exits early does not read all its input, and its exit code reports the failure.
  child.stdin.on("error", () => {});
  child.stdin.end(input);
  return promise;
}

/** Runs a program that installs or checks for `what`, and throws CannotRun if it fails. */
export async function need(
  command: string,
  args: readonly string[],
  what: string,
  options: Options = {},
): Promise<void> {
  const { code, output } = await run(command, args, options);
  if (code !== 0)
    throw new CannotRun(`They need ${what}, which could not be found or installed: ${output.slice(-500)}`);
}

/** A peer that runs as a subprocess, with a JSON request on stdin and a JSON response on stdout. */
function createPeer(
  command: string,
  args: readonly string[],
  env: Readonly<Record<string, string>> = {},
): Peer {
  const call = async (request: object): Promise<PeerResponse> => {
    const whole = { baseUrl: "", token: "", send: [], read: [], ...request };
    const { code, stdout, output } = await run(command, args, {
      env,
      input: JSON.stringify(whole),
      timeout: RESPONSE_MS,
    });
    if (code !== 0) throw new Error(`${command} ${args.join(" ")} failed:\n${output}`);
    return JSON.parse(stdout) as PeerResponse;
  };
  return {
    send: async (send, destination) => {
      const { sent } = await call({ ...destination, send });
      return sent.map((one) => ("record" in one ? { record: fromRecord(one.record) } : one));
    },
    read: async (messages) => {
      const { read } = await call({ read: messages.map(toMessage) });
      return read;
    },
  };
}

type Base64 = string | null;

interface PeerResponse {
  readonly sent: readonly (Exclude<Sent, { record: unknown }> | { readonly record: WrittenRecord })[];
  readonly read: readonly Read[];
}

interface WrittenRecord {
  readonly headers: readonly (readonly [name: string, value: Base64])[];
  readonly key: Base64;
  readonly value: Base64;
}

function fromRecord({ headers, key, value }: WrittenRecord): Extract<Sent, { record: unknown }>["record"] {
  return {
    headers: headers.map(([name, bytes]) => [name, fromBase64(bytes)]),
    key: fromBase64(key),
    value: fromBase64(value),
  };
}

function toMessage({ binding, headers, key, body }: Message): object {
  return {
    binding,
    headers: headers.map(([name, value]) => [name, toBase64(value)]),
    key: toBase64(key),
    body: toBase64(body),
  };
}

function toBase64(bytes: Uint8Array | null): Base64 {
  return bytes && Buffer.from(bytes).toString("base64");
}

function fromBase64(text: Base64): Uint8Array | null {
  return text === null ? null : Buffer.from(text, "base64");
}
