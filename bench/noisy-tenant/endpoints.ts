import { constants, generateKeyPairSync, randomBytes } from "node:crypto";
import { createServer } from "node:http";
import { createServer as createHttpsServer } from "node:https";
import { type MessageInitShape } from "@bufbuild/protobuf";

import { type WebhookSchema } from "#gen/weir/v1/subscription_pb.ts";

import { createCertificate } from "../../test/support/certificate.ts";
import { listen } from "../../test/support/deliveries/servers.ts";

/** A loopback endpoint, and the settings of a webhook that is as costly as a tenant's can be. */
export interface CostlyEndpoint extends Disposable {
  readonly webhook: MessageInitShape<typeof WebhookSchema>;
}

/**
 * Takes 20 headers of 4 KiB, each of 455 parts to redact. It repeats them in each response's body, and in a
 * Location of 60 kB. Only every other response is a redirect, so that its circuit stays closed.
 */
export async function startRedirecting(onRequest: () => void): Promise<CostlyEndpoint> {
  const values = Array.from({ length: 20 }, () =>
    Array.from({ length: 455 }, () => `aaaa${randomBytes(2).toString("hex")}`).join("."),
  );
  const echo = values.join(".").slice(0, 60_000);
  let isRedirect = false;
  const server = await listen(
    createServer({ maxHeaderSize: 128 * 1_024 }, (request, response) => {
      onRequest();
      request.resume();
      isRedirect = !isRedirect;
      response.writeHead(isRedirect ? 302 : 200, { location: echo }).end(echo);
    }),
  );
  const headers = Object.fromEntries(values.map((value, at) => [`x-key-${at}`, value]));
  return { ...server, webhook: { url: server.url, headers } };
}

/** Asks for a client certificate with an RSA key of 4,096 bits, closes each connection, and resumes no session. */
export async function startClosing(onRequest: () => void): Promise<CostlyEndpoint> {
  const own = createCertificate();
  const client = createCertificate(
    undefined,
    generateKeyPairSync("rsa", { modulusLength: 4_096 }).privateKey,
  );
  const options = {
    cert: own.certificate,
    key: own.key,
    requestCert: true,
    rejectUnauthorized: false,
    secureOptions: constants.SSL_OP_NO_TICKET,
  };
  const server = await listen(
    createHttpsServer(options, (request, response) => {
      onRequest();
      request.resume().once("end", () => response.writeHead(204, { connection: "close" }).end());
    }),
    "https",
  );
  const tls = { ca: own.certificate, clientCertificate: client.certificate, clientKey: client.key };
  return { ...server, webhook: { url: server.url, tls } };
}
