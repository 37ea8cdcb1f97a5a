import { useQuery } from "@connectrpc/connect-query";
import { KeyRound, Plus } from "lucide-react";
import { useState } from "react";

import { type ApiKey, ApiKeyService } from "#gen/weir/admin/v1/api_key_pb.ts";
import { labelsOf, warningsAbout } from "#frontend/scopes.ts";
import { ActionButton } from "../admin/action-button.tsx";
import { api, CURRENT } from "../admin/clients.ts";
import { Pager, usePageToken } from "../admin/navigation.tsx";
import { idOf, Text } from "../admin/values.tsx";
import { session } from "../auth/session.ts";
import { toMs } from "../lib/format.ts";
import { Button } from "../ui/button.tsx";
import { Badge, EmptyState } from "../ui/feedback.tsx";
import { Page } from "../ui/page.tsx";
import { Panel } from "../ui/panel.tsx";
import { type Column, Table } from "../ui/table.tsx";
import { Time } from "../ui/time.tsx";
import { CreateKeyDialog } from "./create-dialog.tsx";

const NEVER = <span className="muted">Never</span>;

const COLUMNS: readonly Column<ApiKey>[] = [
  { header: "Key", width: 180, cell: ({ name }) => <Text className="mono">{idOf(name)}</Text> },
  { header: "Description", cell: ({ description }) => <Text>{description}</Text> },
  { header: "Scopes", cell: ({ scopes }) => <Text>{scopes.join(", ")}</Text> },
  {
    header: "Note",
    width: 190,
    cell: ({ scopes }) =>
      labelsOf(scopes).map((label) => (
        <div key={label} title={warningsAbout(scopes).join("\n")}>
          <Badge tone="warning">{label}</Badge>
        </div>
      )),
  },
  { header: "Created", width: 110, cell: ({ createTime }) => <Time value={createTime} relative /> },
  {
    header: "Last used",
    width: 110,
    cell: ({ lastUseTime }) => (lastUseTime ? <Time value={lastUseTime} relative /> : NEVER),
  },
  { header: "Expires", width: 110, cell: (key) => <Expiry apiKey={key} /> },
  {
    header: "Actions",
    hideHeader: true,
    width: 116,
    align: "right",
    cell: ({ name }) => (
      <ActionButton
        size="small"
        scope="keys.write"
        warning={`The key ${idOf(name)} stops working within a minute, in every client that uses it. This cannot be undone.${
          session.get()?.subject === name ? " You are signed in with this key." : ""
        }`}
        run={() => api.apiKeys.deleteApiKey({ name })}
        done="Key deleted."
      >
        Delete key
      </ActionButton>
    ),
  },
];

function Expiry({ apiKey: { expireTime } }: { readonly apiKey: ApiKey }) {
  if (expireTime === undefined) return NEVER;
  if (toMs(expireTime) <= Date.now()) return <span className="text-danger">Expired</span>;
  return <Time value={expireTime} relative />;
}

/** The API keys. */
export default function KeysPage() {
  const query = useQuery(ApiKeyService.method.listApiKeys, { pageToken: usePageToken() }, CURRENT);
  const [isCreating, setCreating] = useState(false);
  return (
    <Page
      title="Keys"
      description="API keys for your own services and people. Your customers use tenant tokens."
      actions={
        <Button variant="primary" icon={Plus} scope="keys.write" onClick={() => setCreating(true)}>
          New key
        </Button>
      }
    >
      <Panel flush query={query}>
        {({ apiKeys, nextPageToken }) => (
          <>
            <Table
              label="Keys"
              columns={COLUMNS}
              rows={apiKeys}
              rowKey={({ name }) => name}
              empty={
                <EmptyState icon={KeyRound} title="No keys yet">
                  Give each service its own key, with only the scopes that it needs.
                </EmptyState>
              }
            />
            <Pager next={nextPageToken} />
          </>
        )}
      </Panel>
      {isCreating && <CreateKeyDialog onClose={() => setCreating(false)} />}
    </Page>
  );
}
