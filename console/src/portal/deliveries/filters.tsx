import "./filters.css";

import { type Timestamp, timestampFromMs } from "@bufbuild/protobuf/wkt";
import { useState } from "react";

import { setListParams } from "../../admin/navigation.tsx";
import { type Zone, zone } from "../../lib/preferences.ts";
import { useStore } from "../../lib/store.ts";
import { useUrlState } from "../../lib/url-state.ts";
import { type DeliveryFilter } from "../../subscriptions/deliveries.tsx";
import { Button } from "../../ui/button.tsx";
import { Select, TextField } from "../../ui/forms/fields.tsx";
import { useCatalogue } from "../queries.ts";

/** While a year is being typed, the browser reports dates such as 0002-01-31. */
const DAY = /^[2-8]\d{3}-\d\d-\d\d$/;

/** The type and the days in the URL, or what is wrong with them. Both days are included, in the chosen zone. */
export function useDeliveryFilter(): { filter: DeliveryFilter; problem: string | undefined } {
  const [eventType] = useUrlState("type");
  const [from] = useUrlState("from");
  const [to] = useUrlState("to");
  const chosen = useStore(zone);
  const [since, until] = [midnightOf(from, 0, chosen), midnightOf(to, 1, chosen)];
  const filter = { ...(eventType && { eventType }), ...(since && { since }), ...(until && { until }) };
  if ((from !== "" && !since) || (to !== "" && !until))
    return { filter, problem: "A date in this page's address is not valid. Choose it again." };
  return {
    filter,
    problem: to !== "" && to < from ? "The last day is before the first. Change one of them." : undefined,
  };
}

/** Chooses the type of the listed deliveries, and the days on which they were created. */
export function TypeAndDays() {
  const [type] = useUrlState("type");
  const { filter, problem } = useDeliveryFilter();
  const types = new Set([...(useCatalogue().data ?? []).map((each) => each.type), type]);
  types.delete("");
  const suffix = useStore(zone) === "utc" ? " (UTC)" : "";
  return (
    <div className="delivery-filters">
      <Select
        label="Type"
        options={[{ value: "", label: "All types" }, ...[...types].map((value) => ({ value, label: value }))]}
        value={type}
        onChange={(value) => setListParams({ type: value })}
      />
      <DayField param="from" label={`First day${suffix}`} />
      <DayField param="to" label={`Last day${suffix}`} />
      <Button
        variant="ghost"
        disabled={Object.keys(filter).length === 0 && problem === undefined}
        onClick={() => setListParams({ type: undefined, from: undefined, to: undefined })}
      >
        Clear
      </Button>
    </div>
  );
}

function DayField({ param, label }: { readonly param: string; readonly label: string }) {
  const [applied] = useUrlState(param);
  const [unfinished, setUnfinished] = useState<string>();
  return (
    <TextField
      type="date"
      min="2000-01-01"
      max="8999-12-31"
      label={label}
      value={unfinished ?? applied}
      onChange={(day) => {
        const isFinished = day === "" || DAY.test(day);
        setUnfinished(isFinished ? undefined : day);
        if (isFinished) setListParams({ [param]: day });
      }}
      onBlur={() => setUnfinished(undefined)}
    />
  );
}

/** The start of the day that is `laterDays` after a date such as "2026-01-31", or undefined if there is no such date. */
function midnightOf(day: string, laterDays: number, chosen: Zone): Timestamp | undefined {
  const utc = new Date(day);
  if (!DAY.test(day) || !utc.toJSON()?.startsWith(day)) return undefined;
  const parts = [utc.getUTCFullYear(), utc.getUTCMonth(), utc.getUTCDate() + laterDays] as const;
  return timestampFromMs(chosen === "utc" ? Date.UTC(...parts) : new Date(...parts).getTime());
}
