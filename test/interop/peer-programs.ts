import { mkdtempSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { CannotRun, installPython, need, run } from "../support/programs/toolchains.ts";
import { type Message, type Peer, type Read, type Sent } from "./peer.ts";

/** The time limit for a peer's response. */
const RESPONSE_MS = 25_000;

/** Python's `cloudevents`. */
export async function preparePython(): Promise<Peer> {
  const folder = join(import.meta.dirname, "python");
  return createPeer(
    "python3",
    [join(folder, "peer.py")],
    await installPython(join(folder, "requirements.txt")),
  );
}

/** Go's `sdk-go`, built for this run from the module cache or the configured proxy. */
export async function prepareGo(): Promise<Peer> {
  const cwd = join(import.meta.dirname, "go");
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
