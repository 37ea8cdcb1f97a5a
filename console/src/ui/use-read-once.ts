import { useQuery } from "@tanstack/react-query";
import { useId } from "react";

/** Reads what must not change while it is shown, such as a plan or the version to edit. Only a new `key` reads it again. */
export function useReadOnce<Data>(read: () => Promise<Data>, { key = "", enabled = true } = {}) {
  return useQuery({ queryKey: [useId(), key], queryFn: read, enabled, staleTime: "static", gcTime: 0 });
}
