import { PROVIDER_NAMES, PROVIDERS } from "#core/signatures/providers.ts";
import { type Source } from "#gen/weir/v1/source_pb.ts";
import { Badge } from "../ui/feedback.tsx";

/** The name of a source's provider, such as "Stripe". */
export function providerLabel({ scheme }: Source): string {
  const name = PROVIDER_NAMES[(scheme?.provider ?? 0) - 1];
  return name === undefined ? "Unknown" : PROVIDERS[name].label;
}

/** Whether a source lacks its secret, only rejects, has accepted a request, or still waits for one. */
export function StatusBadge({ source }: { readonly source: Source }) {
  if (source.lacksSecret) return <Badge tone="warning">No secret</Badge>;
  if (source.health?.onlyRejects) return <Badge tone="warning">Only rejects</Badge>;
  return source.health?.lastAcceptTime ? <Badge tone="success">Receiving</Badge> : <Badge>Waiting</Badge>;
}
