import { type Logger } from "#runtime/log.ts";

import { createGroupConsumer } from "../consumer/consumer.ts";
import { type ConsumerBackend, type Member, type MembershipOptions } from "../consumer/member.ts";
import { type Consumer, type ConsumerOptions } from "../log.ts";
import { type Adapter, MEMBERSHIP } from "./adapter.ts";
import { createAdmin } from "./admin/admin.ts";
import { type ConnectionOptions } from "./connection.ts";
import { KafkaError } from "./errors.ts";

/**
 * The session timeouts to try in turn if the brokers refuse Weir's own, in seconds. A refusal does not say what they
 * allow, and reading their settings needs a right on the whole cluster. The last two are Kafka's default limits.
 */
const OTHER_SESSION_SECONDS = [20, 30, 45, 60, 120, 300, 600, 1_800, 6];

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
  const timeouts = [MEMBERSHIP.sessionMs, ...OTHER_SESSION_SECONDS.map((seconds) => seconds * 1_000)];
  let refusals = 0;

  function openMember(membership: MembershipOptions): Member {
    const attempt = refusals;
    const sessionMs = timeouts[attempt % timeouts.length]!;
    const onSessionRefused = (): Error => {
      refusals = attempt + 1;
      return new KafkaError(
        `the brokers do not allow a session timeout of ${sessionMs / 1_000} s, so Weir tries another ` +
          "(see their group.min.session.timeout.ms and group.max.session.timeout.ms)",
      );
    };
    return adapter.openMember({ ...membership, connection, sessionMs, onSessionRefused });
  }

  const backend: ConsumerBackend = {
    openMember,
    openAdmin: () => createAdmin(adapter, { connection, log }),
  };
  return createGroupConsumer(backend, options, log.scope("kafka"));
}
