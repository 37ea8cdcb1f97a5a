import { useQuery } from "@connectrpc/connect-query";
import { History } from "lucide-react";
import { Link } from "wouter";

import { type AuditEntry, AuditService } from "#gen/weir/admin/v1/audit_pb.ts";
import { CURRENT } from "../admin/clients.ts";
import { ListSearch } from "../admin/list-search.tsx";
import { Pager, useHrefWith, usePageToken } from "../admin/navigation.tsx";
import { idOf, Name } from "../admin/values.tsx";
import { humanize } from "../lib/format.ts";
import { href, useUrlState } from "../lib/url-state.ts";
import { CodeBlock, Details } from "../ui/details.tsx";
import { Dialog } from "../ui/dialog.tsx";
import { Badge, EmptyState } from "../ui/feedback.tsx";
import { Checkbox } from "../ui/forms/fields.tsx";
import { Page } from "../ui/page.tsx";
import { Panel } from "../ui/panel.tsx";
import { type Column, Table } from "../ui/table.tsx";
import { Time } from "../ui/time.tsx";

const PAGES = new Map([
  ["consumers", "/consumers"],
  ["deadLetters", "/dead-letters"],
  ["erasures", "/erasures"],
  ["outboxes", "/outboxes"],
  ["redrives", "/dead-letters"],
  ["subscriptions", "/subscriptions"],
  ["tenants", "/tenants"],
]);

const COLUMNS: readonly Column<AuditEntry>[] = [
  { header: "Time", width: 184, cell: ({ time }) => <Time value={time} /> },
  { header: "User", width: 170, cell: ({ principal }) => <Name>{principal}</Name> },
  {
    header: "Action",
    width: 220,
    wraps: true,
    cell: ({ method, dryRun }) => (
      <>
        {humanize(idOf(method))} {dryRun && <Badge>Dry run</Badge>}
      </>
    ),
  },
  {
    header: "Resource",
    wraps: true,
    cell: (entry) =>
      isUnread(entry) ? (
        <span className="muted">Unknown: the request was not read</span>
      ) : (
        <Resource name={entry.resource} />
      ),
  },
  { header: "Result", width: 220, cell: ({ result }) => <Result result={result} /> },
];

/** Who changed what, newest first. */
export default function AuditPage() {
  const [name, setName] = useUrlState("name");
  const [dryRuns, setDryRuns] = useUrlState("dryRuns", "show");
  const hrefWith = useHrefWith();
  const [principal] = useUrlState("user");
  const request = { principal, pageSize: 100, pageToken: usePageToken() };
  const query = useQuery(AuditService.method.listAuditEntries, request, CURRENT);
  return (
    <Page
      title="Audit log"
      description="Administrative changes, dry runs and rejected changes. Reading and publishing are not recorded."
      actions={
        <Checkbox
          label="Show dry runs"
          checked={dryRuns === "show"}
          onChange={(isOn) => setDryRuns(isOn ? "show" : "hide")}
        />
      }
    >
      <div className="admin-toolbar">
        <ListSearch param="user" label="Search by user" placeholder="Search by user or key" />
      </div>
      <Panel flush query={query}>
        {({ auditEntries, nextPageToken }) => (
          <>
            <Table
              label="Audit entries"
              columns={COLUMNS}
              rows={auditEntries.filter(({ dryRun }) => dryRuns === "show" || !dryRun)}
              rowKey={(entry) => entry.name}
              rowHref={(entry) => hrefWith({ name: entry.name })}
              empty={
                <EmptyState
                  icon={History}
                  title={
                    auditEntries.length > 0
                      ? "This page has only dry runs"
                      : principal
                        ? "No changes by this user"
                        : "No changes yet"
                  }
                >
                  Replays, offset resets and changes to subscriptions are recorded here.
                </EmptyState>
              }
            />
            <Pager next={nextPageToken} />
            {name !== "" && (
              <EntryDialog
                entry={auditEntries.find((entry) => entry.name === name)}
                onClose={() => setName("")}
              />
            )}
          </>
        )}
      </Panel>
    </Page>
  );
}

function EntryDialog({
  entry,
  onClose,
}: {
  readonly entry: AuditEntry | undefined;
  readonly onClose: () => void;
}) {
  if (entry === undefined) {
    return (
      <Dialog title="This entry is not on this page" onClose={onClose}>
        <p>Newer entries have been added. Look for it on the next pages.</p>
      </Dialog>
    );
  }
  return (
    <Dialog wide title={humanize(idOf(entry.method))} description={entry.name} onClose={onClose}>
      <Details
        items={[
          ["Time", <Time value={entry.time} precise />],
          ["User", entry.principal],
          ["Method", <code>{entry.method}</code>],
          ["Resource", entry.resource && <Resource name={entry.resource} />],
          ["Dry run", entry.dryRun ? "Yes, nothing was changed" : "No"],
          ["Result", <Result result={entry.result} />],
        ]}
      />
      {isUnread(entry) ? (
        <p className="muted">
          The call was rejected before its request was read. Repeats within a minute have no entry.
        </p>
      ) : (
        <CodeBlock label="Request and outcome" text={JSON.stringify(entry.detail ?? {}, null, 2)} />
      )}
    </Dialog>
  );
}

/** Whether the call lacked its method's scope. The server never reads the request of such a call. */
function isUnread({ result, detail = {} }: AuditEntry): boolean {
  return result === "SCOPE_MISSING" && Object.keys(detail).length === 0;
}

function Resource({ name }: { readonly name: string }) {
  const path = PAGES.get(name.replace(/^tenants\/[^/]+\/(?=subscriptions\/)/, "").split("/")[0] ?? "");
  const text = <Name className="mono">{name}</Name>;
  return path === undefined ? text : <Link href={href(path, { name })}>{text}</Link>;
}

function Result({ result }: { readonly result: string }) {
  if (result === "STARTED") return <Badge tone="warning">Running or interrupted</Badge>;
  return <Badge tone={result === "OK" ? "success" : "danger"}>{result}</Badge>;
}
