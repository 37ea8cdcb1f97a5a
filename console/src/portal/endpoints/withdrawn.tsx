import { type Subscription } from "#gen/weir/v1/subscription_pb.ts";
import { plural } from "../../lib/format.ts";
import { Notice } from "../../ui/feedback.tsx";
import { endpointLabel } from "./labels.tsx";

/** Whether an endpoint has lost deliveries, because their event type is no longer public. */
export function hasWithdrawn({ health }: Subscription): boolean {
  return Boolean(health?.withdrawn);
}

/** Says how many deliveries each endpoint has lost in that way. The tenant may no longer see those, so it names no type or event. */
export function WithdrawnNotices({ endpoints }: { readonly endpoints: readonly Subscription[] }) {
  return endpoints.filter(hasWithdrawn).map((endpoint) => {
    const { withdrawn, withdrawnCapped } = endpoint.health!;
    return (
      <Notice key={endpoint.name} tone="warning">
        <strong>
          We no longer offer an event type, so we cancelled {withdrawnCapped && "at least "}
          {plural(withdrawn, "delivery", "deliveries")} to {endpointLabel(endpoint)}.
        </strong>{" "}
        Events of that type are no longer sent or shown here.
      </Notice>
    );
  });
}
