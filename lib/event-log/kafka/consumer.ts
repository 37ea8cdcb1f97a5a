import { type Logger } from "#runtime/log.ts";

import { createGroupConsumer } from "../consumer/consumer.ts";
import { type ConsumerBackend } from "../consumer/member.ts";
import { type Consumer, type ConsumerOptions } from "../log.ts";
import { type Adapter } from "./adapter.ts";
import { createAdmin } from "./admin/admin.ts";
import { type ConnectionOptions } from "./connection.ts";

/** Options for a consumer, and its brokers. */
export interface KafkaConsumerOptions extends ConsumerOptions {
  readonly connection: ConnectionOptions;
  readonly log: Logger;
}

/** Creates a member of a Kafka consumer group. */
export function createConsumer(
  adapter: Pick<Adapter, "openMember" | "openAdminSession">,
  options: KafkaConsumerOptions,
): Consumer {
  const { connection, log } = options;
  const backend: ConsumerBackend = {
    openMember: (membership) => adapter.openMember({ ...membership, connection }),
    openAdmin: () => createAdmin(adapter, { connection, log }),
  };
  return createGroupConsumer(backend, options, log.scope("kafka"));
}
