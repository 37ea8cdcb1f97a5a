import { useQuery } from "@connectrpc/connect-query";
import { Repeat } from "lucide-react";
import { useState } from "react";

import { DeadLetterAdminService } from "#gen/weir/admin/v1/dead_letter_pb.ts";
import { setListParams } from "../admin/navigation.tsx";
import { formatCount, plural } from "../lib/format.ts";
import { useUrlState } from "../lib/url-state.ts";
import { Button } from "../ui/button.tsx";
import { Stat } from "../ui/details.tsx";
import { Segmented } from "../ui/forms/fields.tsx";
import { Page } from "../ui/page.tsx";
import { Loaded } from "../ui/panel.tsx";
import { DeadLetterDetail } from "./detail.tsx";
import { FailedDeliveriesNotice } from "./failed-deliveries.tsx";
import { DeadLetterList } from "./list.tsx";
import { OpenRedriveNotice, RedriveDetail, RedriveList, useOpenRedrive } from "./redrives.tsx";
import { StartRedriveDialog } from "./start-redrive.tsx";

const TABS = [
  { value: "", label: "Dead letters" },
  { value: "redrives", label: "Redrives" },
];

/** Dead letters and redrives, or the one that the URL names. */
export default function DeadLettersPage() {
  const [name] = useUrlState("name");
  if (name === "") return <Lists />;
  return name.startsWith("redrives/") ? (
    <RedriveDetail key={name} name={name} />
  ) : (
    <DeadLetterDetail key={name} name={name} />
  );
}

function Lists() {
  const [tab] = useUrlState("tab");
  const [isStarting, setStarting] = useState(false);
  const open = useOpenRedrive();
  return (
    <Page
      title="Dead letters"
      description="Records that could not be stored."
      actions={
        <>
          <Segmented
            label="View"
            options={TABS}
            value={tab}
            onChange={(value) => setListParams({ tab: value })}
          />
          <Button
            variant="primary"
            icon={Repeat}
            scope="admin.write"
            disabledReason={open && "Another redrive is running or paused."}
            onClick={() => setStarting(true)}
          >
            Start redrive…
          </Button>
        </>
      }
    >
      {open && <OpenRedriveNotice redrive={open} />}
      <FailedDeliveriesNotice />
      <Depth />
      {tab === "redrives" ? <RedriveList /> : <DeadLetterList />}
      {isStarting && <StartRedriveDialog onClose={() => setStarting(false)} />}
    </Page>
  );
}

function Depth() {
  const query = useQuery(DeadLetterAdminService.method.getDeadLetterDepth, {}, { refetchInterval: 10_000 });
  return (
    <Loaded query={query}>
      {({ total, unresolved = 0n, foreign, partitions }) => {
        const affected = partitions.filter((each) => each.unresolved > 0n).length;
        return (
          <div className="stats">
            <Stat
              label="Unresolved"
              value={formatCount(unresolved)}
              tone={unresolved > 0n ? "warning" : undefined}
              note={`In ${affected} of ${plural(partitions.length, "partition")}`}
            />
            <Stat label="Resolved" value={formatCount(total - unresolved)} note="Replayed or dismissed" />
            <Stat label="Foreign records" value={formatCount(foreign)} note="Not written by Weir" />
          </div>
        );
      }}
    </Loaded>
  );
}
