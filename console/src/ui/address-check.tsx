import { Link2Off } from "lucide-react";
import { type ReactNode } from "react";

import { useParams } from "../lib/url-state.ts";
import { EmptyState } from "./feedback.tsx";
import { Page } from "./page.tsx";

/** Shows an error in place of a page if a query parameter has several values, of which the page would read only the first. */
export function AddressCheck({ children }: { readonly children: ReactNode }): ReactNode {
  const params = useParams();
  const [name] = [...params].find(([each, value]) => params.get(each) !== value) ?? [];
  if (name === undefined) return children;
  return (
    <Page title="Invalid address">
      <EmptyState icon={Link2Off} title="This address is ambiguous">
        It has more than one value for “{name}”.{" "}
        {name === "filter" ? "Join the conditions with AND or OR." : "Keep only one."}
      </EmptyState>
    </Page>
  );
}
