import { useQuery } from "@connectrpc/connect-query";
import { useState } from "react";

import { DeliveryGrouping, DeliveryService } from "#gen/weir/v1/delivery_pb.ts";
import { errorOfGroup } from "#frontend/deliveries/summary.ts";

/**
 * The quoted text of the error group with this key, or "" for no key. Only deliveries have the text, so it is the key if none had
 * the error while this component was shown.
 */
export function useErrorName(subscription: string, key: string): string {
  const { data } = useQuery(
    DeliveryService.method.summarizeDeliveries,
    { subscription, by: DeliveryGrouping.ERROR },
    { enabled: key !== "", staleTime: 30_000, retry: false },
  );
  const group = data?.groups.find((each) => each.key === key);
  const [known, setKnown] = useState(group);
  if (group !== undefined && group !== known) setKnown(group);
  return key !== "" && known?.key === key ? `“${errorOfGroup(known)}”` : key && `key ${key}`;
}
