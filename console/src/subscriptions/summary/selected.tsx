import { type ReactNode, useEffect, useRef } from "react";

import { describeSelection } from "#frontend/deliveries/summary.ts";
import { setListParams } from "../../admin/navigation.tsx";
import { useParams } from "../../lib/url-state.ts";
import { Button } from "../../ui/button.tsx";
import { Notice } from "../../ui/feedback.tsx";
import { Deliveries } from "../deliveries.tsx";
import { useErrorName } from "./error-name.ts";

/** A subscription's deliveries, or only those of the group that the URL names. `children` explains why there are none at all. */
export function SelectedDeliveries({
  parent,
  children,
}: {
  readonly parent: string;
  readonly children: ReactNode;
}) {
  const params = useParams();
  const read = (name: string): string => params.get(name) ?? "";
  const selection = {
    error: read("error"),
    consumer: read("consumer"),
    consumerVersion: read("consumerVersion"),
  };
  const text = describeSelection({ ...selection, error: useErrorName(parent, selection.error) }, String);
  const notice = useRef<HTMLDivElement>(null);
  // The link to a group's list is far above it.
  useEffect(() => void notice.current?.scrollIntoView({ block: "center" }), [text]);
  if (text === "") return <Deliveries parent={parent}>{children}</Deliveries>;
  const showAll = (): void =>
    setListParams({ error: undefined, consumer: undefined, consumerVersion: undefined });
  return (
    <>
      <div ref={notice}>
        <Notice
          action={
            <Button size="small" onClick={showAll}>
              Show all
            </Button>
          }
        >
          Only deliveries with the {text}.
        </Notice>
      </div>
      <Deliveries parent={parent} filter={{ selection }}>
        {children}
      </Deliveries>
    </>
  );
}
