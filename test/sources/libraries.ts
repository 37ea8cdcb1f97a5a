import { createHmac, createPublicKey, sign } from "node:crypto";
import { copyFileSync, mkdtempSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { need } from "../support/programs/toolchains.ts";

type Headers = Readonly<Record<string, string>>;

/** A request, with the names of its headers in lower case. */
export interface Request {
  readonly url: string;
  readonly headers: Headers;
  readonly body: string;
}

/** Both ends of a provider. For SendGrid, the secret of both is the private key. */
export interface Library {
  /** Returns the headers that sign a request. Where the library cannot sign, `accepts` vouches for them. */
  sign(secret: string, request: Request): Headers | Promise<Headers>;
  accepts(secret: string, request: Request): boolean | Promise<boolean>;
}

/** The part of the packages that is used here. The root package does not have their types. */
interface Packages {
  twilio: {
    getExpectedTwilioSignature(secret: string, url: string, fields: object): string;
    validateRequest(secret: string, signature: string, url: string, fields: object): boolean;
    validateRequestWithBody(secret: string, signature: string, url: string, body: string): boolean;
  };
  "@sendgrid/eventwebhook": {
    EventWebhook: new () => {
      convertPublicKeyToECDSA(key: string): unknown;
      verifySignature(key: unknown, body: string, signature: string, timestamp: string): boolean;
    };
  };
  "@hubspot/api-client": {
    Signature: {
      getSignature(method: string, version: string, options: object): string;
      isValid(options: object): boolean;
    };
  };
  "@linear/sdk/webhooks": {
    LinearWebhookClient: new (secret: string) => { verify(body: Buffer, signature: string): boolean };
  };
  "@workos-inc/node": {
    WorkOS: new (key: string) => {
      webhooks: {
        computeSignature(timestamp: number, body: string, secret: string): Promise<string>;
        verifyHeader(options: object): Promise<boolean>;
      };
    };
  };
  square: { WebhooksHelper: { verifySignature(options: object): Promise<boolean> } };
}

/** The public half of a key, as SendGrid shows it. */
export function publicKeyOf(privateKey: string): string {
  return createPublicKey(privateKey).export({ format: "der", type: "spki" }).toString("base64");
}

type Name = "twilio" | "sendgrid" | "hubspot" | "linear" | "workos" | "square";

/** Installs the libraries of libraries/package-lock.json for this run. `accepts` may also throw to reject a request. */
export async function installLibraries(): Promise<Readonly<Record<Name, Library>>> {
  const cwd = mkdtempSync(join(tmpdir(), "weir-providers-"));
  for (const file of ["package.json", "package-lock.json"])
    copyFileSync(join(import.meta.dirname, "libraries", file), join(cwd, file));
  await need(
    "npm",
    ["ci", "--include=dev", "--ignore-scripts", "--no-audit", "--prefer-offline"],
    "the providers' libraries",
    { cwd },
  );
  const load: <Id extends keyof Packages>(id: Id) => Packages[Id] = createRequire(join(cwd, "package.json"));

  const twilio = load("twilio");
  const sendgrid = new (load("@sendgrid/eventwebhook").EventWebhook)();
  const hubspot = load("@hubspot/api-client").Signature;
  const { LinearWebhookClient } = load("@linear/sdk/webhooks");
  const workos = new (load("@workos-inc/node").WorkOS)("key").webhooks;
  const square = load("square").WebhooksHelper;

  const hasHash = (url: string): boolean => url.includes("bodySHA256");
  const fieldsOf = (body: string): object => Object.fromEntries(new URLSearchParams(body));
  const SENDGRID = "x-twilio-email-event-webhook";
  return {
    twilio: {
      sign: (secret, { url, body }) => ({
        "x-twilio-signature": twilio.getExpectedTwilioSignature(
          secret,
          url,
          hasHash(url) ? {} : fieldsOf(body),
        ),
      }),
      accepts: (secret, { url, body, headers: { "x-twilio-signature": signature = "" } }) =>
        hasHash(url)
          ? twilio.validateRequestWithBody(secret, signature, url, body)
          : twilio.validateRequest(secret, signature, url, fieldsOf(body)),
    },
    sendgrid: {
      sign(secret, { body }) {
        const timestamp = String(Math.floor(Date.now() / 1_000));
        const signature = sign("sha256", Buffer.from(timestamp + body), secret).toString("base64");
        return { [`${SENDGRID}-timestamp`]: timestamp, [`${SENDGRID}-signature`]: signature };
      },
      accepts(secret, { body, headers }) {
        const key = sendgrid.convertPublicKeyToECDSA(publicKeyOf(secret));
        return sendgrid.verifySignature(
          key,
          body,
          headers[`${SENDGRID}-signature`]!,
          headers[`${SENDGRID}-timestamp`]!,
        );
      },
    },
    hubspot: {
      sign(clientSecret, { url, body: requestBody }) {
        const timestamp = Date.now();
        return {
          "x-hubspot-request-timestamp": String(timestamp),
          "x-hubspot-signature-v3": hubspot.getSignature("POST", "v3", {
            clientSecret,
            url,
            requestBody,
            timestamp,
          }),
        };
      },
      accepts: (clientSecret, { url, body: requestBody, headers }) =>
        hubspot.isValid({
          clientSecret,
          url,
          requestBody,
          signatureVersion: "v3",
          signature: headers["x-hubspot-signature-v3"],
          timestamp: Number(headers["x-hubspot-request-timestamp"]),
        }),
    },
    linear: {
      sign: (secret, { body }) => ({
        "linear-signature": createHmac("sha256", secret).update(body).digest("hex"),
      }),
      accepts: (secret, { body, headers }) =>
        new LinearWebhookClient(secret).verify(Buffer.from(body), headers["linear-signature"]!),
    },
    workos: {
      async sign(secret, { body }) {
        const now = Date.now();
        return { "workos-signature": `t=${now}, v1=${await workos.computeSignature(now, body, secret)}` };
      },
      accepts: (secret, { body: payload, headers }) =>
        workos.verifyHeader({ secret, payload, sigHeader: headers["workos-signature"] }),
    },
    square: {
      sign: (secret, { url, body }) => ({
        "x-square-hmacsha256-signature": createHmac("sha256", secret)
          .update(url + body)
          .digest("base64"),
      }),
      accepts: (signatureKey, { url: notificationUrl, body: requestBody, headers }) =>
        square.verifySignature({
          signatureKey,
          notificationUrl,
          requestBody,
          signatureHeader: headers["x-square-hmacsha256-signature"],
        }),
    },
  };
}
