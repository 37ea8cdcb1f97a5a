import { spawn } from "node:child_process";
import { once } from "node:events";
import { rmSync } from "node:fs";
import { join } from "node:path";
import { SQSClient } from "@aws-sdk/client-sqs";

import { freePort } from "../../../dev/process/ports.ts";
import { installPython } from "../programs/toolchains.ts";

/** A local server with the API of SQS. It checks each request's signature, and the key's permissions. */
export interface Moto extends AsyncDisposable {
  /** Amazon's SDK, with a key that may do everything. */
  readonly client: SQSClient;
  /** A key that may only send messages. */
  readonly sender: Keys;
}

interface Keys {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
}

export const REGION = "eu-west-1";

/** Installs moto for this run, and returns what starts it on loopback. */
export async function prepareMoto(): Promise<() => Promise<Moto>> {
  const python = await installPython(join(import.meta.dirname, "requirements.txt"));
  return async () => {
    await using stack = new AsyncDisposableStack();
    stack.defer(() => rmSync(python["PYTHONPATH"]!, { recursive: true, force: true }));
    const port = await freePort();
    const endpoint = `http://127.0.0.1:${port}`;
    // Only the six calls that create the two users need no signature.
    const env = {
      PATH: process.env["PATH"],
      HOME: process.env["HOME"],
      ...python,
      AWS_EC2_METADATA_DISABLED: "true",
      INITIAL_NO_AUTH_ACTION_COUNT: "6",
    };
    const server = spawn("python3", ["-m", "moto.server", "--host", "127.0.0.1", "--port", String(port)], {
      env,
      stdio: ["ignore", "ignore", "pipe"],
    });
    const closed = once(server, "close");
    stack.defer(async () => {
      server.kill("SIGKILL");
      await closed;
    });
    await new Promise((resolve, reject) => {
      let log = "";
      server.stderr.on("data", (chunk) => (log += chunk).includes("Running on") && resolve(undefined));
      void closed.then(() => reject(new Error(`moto has stopped:\n${log}`)));
    });
    const credentials = await createUser(endpoint, "reader", "*");
    const sender = await createUser(endpoint, "sender", "sqs:SendMessage");
    // With every setting given, the SDK does not look for any on the machine or in its network.
    const client = new SQSClient({ endpoint, region: REGION, credentials, defaultsMode: "standard" });
    stack.defer(() => client.destroy());
    const owned = stack.move();
    return { client, sender, [Symbol.asyncDispose]: () => owned.disposeAsync() };
  };
}

async function createUser(endpoint: string, UserName: string, allowed: string): Promise<Keys> {
  async function iam(Action: string, parameters: Record<string, string> = {}): Promise<string> {
    const response = await fetch(endpoint, {
      method: "POST",
      // moto reads the service's name from this.
      headers: { authorization: `AWS4-HMAC-SHA256 Credential=none/20260101/${REGION}/iam/aws4_request` },
      body: new URLSearchParams({ Action, Version: "2010-05-08", UserName, ...parameters }),
    });
    const text = await response.text();
    if (!response.ok) throw new Error(`${Action} failed: ${text}`);
    return text;
  }
  await iam("CreateUser");
  const policy = { Version: "2012-10-17", Statement: [{ Effect: "Allow", Action: allowed, Resource: "*" }] };
  await iam("PutUserPolicy", { PolicyName: "only", PolicyDocument: JSON.stringify(policy) });
  const created = await iam("CreateAccessKey");
  const element = (name: string): string => new RegExp(`<${name}>(.*?)<`).exec(created)![1]!;
  return { accessKeyId: element("AccessKeyId"), secretAccessKey: element("SecretAccessKey") };
}
