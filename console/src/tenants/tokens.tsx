import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { useQuery } from "@connectrpc/connect-query";
import { KeyRound, Plus } from "lucide-react";
import { useState } from "react";

import { HOUR_MS } from "#core/time-units.ts";
import { type CreateTenantTokenResponse, TenantService, type TenantToken } from "#gen/weir/v1/tenant_pb.ts";
import { ActionButton } from "../admin/action-button.tsx";
import { api, CURRENT } from "../admin/clients.ts";
import { Pager, usePageToken } from "../admin/navigation.tsx";
import { idOf, Text } from "../admin/values.tsx";
import { useMissingScope } from "../auth/session.ts";
import { Button } from "../ui/button.tsx";
import { CodeBlock, Details } from "../ui/details.tsx";
import { ShownOnceDialog } from "../ui/shown-once.tsx";
import { EmptyState, Notice } from "../ui/feedback.tsx";
import { Checkbox, Select, TextField } from "../ui/forms/fields.tsx";
import { FormDialog } from "../ui/forms/form-dialog.tsx";
import { Panel } from "../ui/panel.tsx";
import { type Column, Table } from "../ui/table.tsx";
import { Time } from "../ui/time.tsx";
import { tenantLabel } from "./names.ts";

const COLUMNS: readonly Column<TenantToken>[] = [
  { header: "ID", width: 90, cell: ({ name }) => <Text className="mono">{idOf(name)}</Text> },
  { header: "Description", cell: ({ description }) => <Text>{description}</Text> },
  { header: "Access", width: 90, cell: ({ readOnly }) => (readOnly ? "Read-only" : "Full") },
  { header: "Expires", width: 90, cell: ({ expireTime }) => <Time value={expireTime} relative /> },
  {
    header: "Actions",
    hideHeader: true,
    width: 124,
    align: "right",
    cell: ({ name }) => (
      <ActionButton
        size="small"
        scope="tenants.write"
        warning="It stops working within a minute, in the portal and in every client that uses it."
        run={() => api.tenants.deleteTenantToken({ name })}
        done="Token deleted."
      >
        Delete token
      </ActionButton>
    ),
  },
];

const LIFETIMES = [
  { value: "1", label: "1 hour" },
  { value: "24", label: "1 day" },
  { value: "168", label: "7 days" },
  { value: "720", label: "30 days" },
  { value: "8760", label: "1 year" },
];

/** A tenant's tokens that have not expired. */
export function Tokens({ parent }: { readonly parent: string }) {
  const query = useQuery(
    TenantService.method.listTenantTokens,
    { parent, pageToken: usePageToken() },
    CURRENT,
  );
  const [isCreating, setCreating] = useState(false);
  const actions = (
    <>
      <ActionButton
        size="small"
        scope="tenants.write"
        warning="Every token and portal link of this tenant stops working within a minute. Its subscriptions stay."
        run={() => api.tenants.deleteTenantTokens({ parent })}
        done="All tokens deleted."
      >
        Delete all tokens
      </ActionButton>
      <Button
        size="small"
        icon={Plus}
        scope="tenants.write"
        disabledReason={useMissingScope("events.read")}
        onClick={() => setCreating(true)}
      >
        New token
      </Button>
    </>
  );
  return (
    <>
      <Panel flush title="Tokens" actions={actions} query={query}>
        {({ tokens, nextPageToken }) => (
          <>
            <Table
              label="Tokens"
              columns={COLUMNS}
              rows={tokens}
              rowKey={({ name }) => name}
              empty={<EmptyState icon={KeyRound} title="No valid tokens" />}
            />
            <Pager next={nextPageToken} />
          </>
        )}
      </Panel>
      {isCreating && <CreateDialog parent={parent} onClose={() => setCreating(false)} />}
    </>
  );
}

function CreateDialog({ parent, onClose }: { readonly parent: string; readonly onClose: () => void }) {
  const [hours, setHours] = useState("1");
  const [readOnly, setReadOnly] = useState(false);
  const [description, setDescription] = useState("");
  const [created, setCreated] = useState<CreateTenantTokenResponse>();
  if (created !== undefined) {
    return (
      <ShownOnceDialog title="Save the token" description="It is shown only once." onSaved={onClose}>
        {created.urlWarning && <Notice tone="warning">{created.urlWarning}</Notice>}
        <Details
          items={[
            ["Portal", <CodeBlock label="Portal link" text={created.portalUrl} />],
            ["SDK, CLI", <CodeBlock label="Token" text={created.secret} />],
          ]}
        />
      </ShownOnceDialog>
    );
  }
  const ttl = durationFromMs(Number(hours) * HOUR_MS);
  return (
    <FormDialog
      title={`New token for ${tenantLabel(parent)}`}
      description="It opens the tenant's portal, and works in the SDK and the CLI."
      action="Create token"
      values={[description, hours, readOnly]}
      run={() => api.tenants.createTenantToken({ parent, ttl, readOnly, description })}
      onSuccess={setCreated}
      onClose={onClose}
    >
      <TextField label="Description" placeholder="Optional" value={description} onChange={setDescription} />
      <Select label="Valid for" options={LIFETIMES} value={hours} onChange={setHours} />
      <Checkbox label="Read-only" checked={readOnly} onChange={setReadOnly} />
    </FormDialog>
  );
}
