import { toJson } from "@bufbuild/protobuf";
import { type Timestamp, TimestampSchema } from "@bufbuild/protobuf/wkt";
import { Link } from "wouter";

import { href } from "../lib/url-state.ts";
import { Notice } from "../ui/feedback.tsx";
import { Time } from "../ui/time.tsx";

/** Links to the other events with the same name, if there are any. */
export function OtherTimes({ name, times }: { readonly name: string; readonly times: readonly Timestamp[] }) {
  if (times.length === 0) return null;
  return (
    <Notice>
      <div className="row wrap">
        Other events have the same source and ID:
        {times.map((time, index) => (
          <Link key={index} href={href("/event", { name, time: toJson(TimestampSchema, time) })}>
            <Time value={time} precise />
          </Link>
        ))}
      </div>
    </Notice>
  );
}
