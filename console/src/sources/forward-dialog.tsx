import { useState } from "react";
import { useLocation } from "wouter";

import { signsUrl } from "#core/signatures/scheme.ts";
import { type Source } from "#gen/weir/v1/source_pb.ts";
import { forwardingOf, restrictToSource } from "#frontend/sources/forwarding.ts";
import { formatIn } from "#frontend/sources/hints.ts";
import { api } from "../admin/clients.ts";
import { idOf } from "../admin/values.tsx";
import { problemsOf } from "../filter/conditions.ts";
import { href } from "../lib/url-state.ts";
import { TextField } from "../ui/forms/fields.tsx";
import { FormDialog } from "../ui/forms/form-dialog.tsx";
import { toast } from "../ui/toast.tsx";

const SECRET = {
  label: "Handler's secret",
  hint: "What your handler checks. It may be the same as the provider's secret.",
};
const PRIVATE_KEY = {
  label: "Private key",
  hint: "Make a key with: openssl ecparam -name prime256v1 -genkey -noout. Your handler needs its public key in place of the provider's key.",
};

/** Creates a subscription that sends a source's events to a handler as its provider would, and opens its page. */
export function ForwardDialog({
  source,
  onClose,
}: {
  readonly source: Source;
  readonly onClose: () => void;
}) {
  const [id, setId] = useState(idOf(source.name));
  const [url, setUrl] = useState("");
  const [handlerSecret, setHandlerSecret] = useState("");
  const [filter, setFilter] = useState("");
  const [, navigate] = useLocation();
  const [problem] = problemsOf(filter);
  const format = formatIn(source.scheme);
  const create = () => {
    const { secret, retry, webhook } = forwardingOf(source, handlerSecret.trim());
    return api.subscriptions.createSubscription({
      subscriptionId: id,
      subscription: {
        filter: restrictToSource(filter.trim(), source.name),
        retry,
        destination: { case: "webhook", value: { ...webhook, url: url.trim() } },
      },
      secret,
    });
  };
  return (
    <FormDialog
      title={`Forward ${idOf(source.name)} to a handler`}
      description="A new subscription sends each event from now on with its exact body, the provider's headers and a fresh signature, so your handler stays as it is."
      action="Create subscription"
      values={[id, url, handlerSecret, filter]}
      problem={
        [id, url, handlerSecret].some((text) => text.trim() === "")
          ? "Enter the handler's URL, its secret and an ID."
          : problem?.message
      }
      run={create}
      onSuccess={({ subscription }) => {
        toast("Subscription created. To forward earlier events too, use Recover.");
        navigate(href("/subscriptions", { name: subscription?.name }));
      }}
      onClose={onClose}
    >
      <TextField
        mono
        label="Handler URL"
        placeholder="https://example.com/webhooks"
        hint={
          format && signsUrl(format)
            ? "The signature covers this URL, so the handler must check for the same URL."
            : undefined
        }
        value={url}
        onChange={setUrl}
      />
      <TextField
        mono
        type="password"
        autoComplete="new-password"
        {...(format?.secret === "ecdsa" ? PRIVATE_KEY : SECRET)}
        value={handlerSecret}
        onChange={setHandlerSecret}
      />
      <TextField mono label="Subscription ID" value={id} onChange={setId} />
      <TextField
        mono
        label="Filter"
        placeholder="Optional"
        hint={
          <>
            <code>{restrictToSource("", source.name)}</code> is added, so that no publisher can get a forged
            event signed.
          </>
        }
        error={problem?.message}
        value={filter}
        onChange={setFilter}
      />
    </FormDialog>
  );
}
