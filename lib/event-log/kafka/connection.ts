import { createSecureContext, type SecureContext } from "node:tls";

import { type KafkaConfig } from "#runtime/settings/event-log/kafka.ts";

/** How to reach the brokers and log in. */
export type ConnectionOptions = Omit<KafkaConfig, "client">;

/** Options for `tls.connect`. Each connection that is opened with them presents the current client certificate. */
export function tlsOptions({ ca, clientCertificate }: NonNullable<ConnectionOptions["tls"]>): {
  readonly secureContext: SecureContext;
} {
  return {
    get secureContext() {
      return createSecureContext({ ca, ...clientCertificate?.() });
    },
  };
}
