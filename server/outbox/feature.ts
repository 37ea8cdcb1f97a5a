import { publicTextOf } from "#core/public-text.ts";
import { formatOutboxName } from "#core/outbox/name.ts";
import { OutboxAdminService } from "#gen/weir/admin/v1/outbox_pb.ts";
import { OutboxError } from "#postgres/outbox/database.ts";
import { type OutboxStatus } from "#postgres/outbox/status.ts";
import { type OutboxGauges } from "#runtime/telemetry/instruments/outbox.ts";
import { type ServerContext } from "../context.ts";
import { type FeatureParts, rpcService } from "../feature.ts";
import { createOutboxAdmin } from "./service.ts";

/** Lets operators inspect and repair outboxes. The gauges come from the server, so that they exist without workers. */
export function outboxFeature(context: ServerContext): FeatureParts {
  const { outboxes, telemetry, resources } = context;
  const observe = (
    name: keyof OutboxGauges,
    read: (status: OutboxStatus) => number,
    ifUnavailable?: number,
  ): void =>
    void resources.use(
      telemetry.observe(name, function* () {
        for (const [outbox, check] of outboxes.checks) {
          const value = check instanceof OutboxError ? ifUnavailable : read(check);
          if (value !== undefined) yield [{ outbox }, value];
        }
      }),
    );
  observe("weir.outbox.up", () => 1, 0);
  observe("weir.outbox.pending", ({ pending }) => Number(pending));
  observe("weir.outbox.poisoned", ({ poisoned }) => Number(poisoned));
  observe("weir.outbox.oldest.age", ({ oldestPendingAgeSeconds }) => oldestPendingAgeSeconds);
  observe("weir.outbox.relays", ({ relays }) => relays.filter(({ error }) => error === null).length);

  const service = createOutboxAdmin(context);
  return {
    // Requeuing, resending and discarding write an audit entry to Weir's own database.
    rpcServices: [rpcService(OutboxAdminService, ["postgresql"], service)],
    tasks: [outboxes],
    note: () =>
      [...outboxes.checks]
        .flatMap(([id, check]) =>
          check instanceof OutboxError
            ? [`${formatOutboxName(id)} is unavailable: ${publicTextOf(check)}`]
            : [],
        )
        .join("; ") || undefined,
  };
}
