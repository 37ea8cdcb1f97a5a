import type { Mechanism, SASLOptions } from "kafkajs";

import { type SaslLogin } from "#runtime/settings/event-log/kafka-login.ts";

import { bearerToken, extensionsOf, rejectionOf } from "../login/bearer.ts";

/** kafkajs frames each SASL message with its length. */
const LENGTH_BYTES = 4;

/** Builds the library's SASL options. Its own OAUTHBEARER ignores the broker's reply, and so misses a rejection. */
export function saslOptions(login: SaslLogin, timeoutMs: number): SASLOptions | Mechanism {
  // A copy, because kafkajs adds a property to it.
  if ("password" in login) return { ...login } as SASLOptions;
  return {
    mechanism: "oauthbearer",
    authenticationProvider: ({ saslAuthenticate }) => ({
      async authenticate() {
        const fields = { auth: `Bearer ${await bearerToken(login, timeoutMs)}`, ...extensionsOf(login) };
        const reply = await saslAuthenticate<Buffer>({
          request: { encode: () => encodeMessage(fields) },
          response: { decode: (bytes) => bytes.subarray(LENGTH_BYTES), parse: (bytes) => bytes },
        });
        const rejection = reply && rejectionOf(reply);
        if (rejection) throw rejection;
      },
    }),
  };
}

/** The client's initial response (RFC 7628, section 3.1). */
function encodeMessage(fields: Readonly<Record<string, string>>): Buffer {
  const pairs = Object.entries(fields).map(([name, value]) => `${name}=${value}\x01`);
  const message = Buffer.from(`n,,\x01${pairs.join("")}\x01`);
  const length = Buffer.alloc(LENGTH_BYTES);
  length.writeInt32BE(message.length);
  return Buffer.concat([length, message]);
}
