import { useQuery } from "@connectrpc/connect-query";
import { FastForward } from "lucide-react";

import {
  type Subscription,
  SubscriptionService,
  SubscriptionState,
  WebhookFormat,
} from "#gen/weir/v1/subscription_pb.ts";
import { ActionButton } from "../../admin/action-button.tsx";
import { api, LIVE } from "../../admin/clients.ts";
import { DetailPage } from "../../admin/navigation.tsx";
import { useParams } from "../../lib/url-state.ts";
import { AttemptCharts } from "../../subscriptions/charts.tsx";
import { destinationOf, webhookOf } from "../../subscriptions/destinations/kinds.ts";
import { DeliveryStats } from "../../subscriptions/stats.tsx";
import { ConditionNotice } from "../../subscriptions/status.tsx";
import { CopyButton } from "../../ui/button.tsx";
import { Details } from "../../ui/details.tsx";
import { Badge, Notice } from "../../ui/feedback.tsx";
import { Loaded, Panel } from "../../ui/panel.tsx";
import { Time, WithLocalTimes } from "../../ui/time.tsx";
import { IfWritable } from "../account.tsx";
import { DeliveryList } from "../deliveries/list.tsx";
import { useCatalogue } from "../queries.ts";
import { VerifyCode } from "../verify.tsx";
import { EndpointActions } from "./actions.tsx";
import { DiscardButton } from "./discard.tsx";
import { addressOf, EndpointBadge, endpointLabel, useMatchesNoType } from "./labels.tsx";
import { ResendButton, SendFailedButton } from "./resend.tsx";
import { ResendProgress } from "./resend-progress.tsx";
import { includesType, labelOf, selectionOf } from "./selection.ts";
import { hasWithdrawn, WithdrawnNotices } from "./withdrawn.tsx";

/** One endpoint: its health, settings and deliveries. */
export default function EndpointPage() {
  const name = useParams().get("name") ?? "";
  const query = useQuery(SubscriptionService.method.getSubscription, { name }, LIVE);
  const current = query.data?.subscription;
  return (
    <DetailPage
      title={current ? endpointLabel(current) : "Endpoint"}
      parent={{ label: "Endpoints", href: "/" }}
      status={current && <EndpointBadge endpoint={current} />}
      actions={<IfWritable>{current && <EndpointActions endpoint={current} />}</IfWritable>}
    >
      <Loaded query={query}>
        {({ subscription: endpoint }) =>
          endpoint && (
            <>
              <Problem endpoint={endpoint} />
              <WithdrawnNotices endpoints={[endpoint]} />
              <MissingTypes endpoint={endpoint} />
              <Summary endpoint={endpoint} />
              <Verification endpoint={endpoint} />
              <div className="stats">
                {endpoint.health && <DeliveryStats subscription={endpoint} health={endpoint.health} />}
              </div>
              <AttemptCharts subscription={endpoint} />
              <div className="row spread wrap section-heading">
                <h2>Deliveries</h2>
                <IfWritable>
                  <div className="row wrap">
                    <ResendButton endpoint={endpoint} />
                    <DiscardButton endpoint={endpoint} />
                  </div>
                </IfWritable>
              </div>
              <ResendProgress endpoint={endpoint} />
              <DeliveryList endpoint={name} hidesSome={hasWithdrawn(endpoint)} />
            </>
          )
        }
      </Loaded>
    </DetailPage>
  );
}

/** Names the types that an endpoint asks for, and that are not public. */
function MissingTypes({ endpoint }: { readonly endpoint: Subscription }) {
  const types = useCatalogue().data;
  const matchesNoType = useMatchesNoType(endpoint);
  if (types === undefined) return null;
  const missing = selectionOf(endpoint.filter).patterns.filter(
    (pattern) => pattern.text !== "" && !types.some(({ type }) => includesType([pattern], type)),
  );
  if (missing.length === 0 && !matchesNoType) return null;
  return (
    <Notice tone="warning">
      {matchesNoType && (
        <strong>This endpoint receives nothing, because it matches none of our event types. </strong>
      )}
      {missing.length > 0 && `We do not currently send ${missing.map(labelOf).join(", ")}.`}
    </Notice>
  );
}

function Summary({ endpoint }: { readonly endpoint: Subscription }) {
  const { patterns, condition } = selectionOf(endpoint.filter);
  const webhook = webhookOf(endpoint);
  const types = (
    <span className="row wrap">
      {patterns.map((pattern, index) => (
        <Badge key={index}>{labelOf(pattern)}</Badge>
      ))}
    </span>
  );
  const publicKey = webhook?.publicKey && (
    <>
      <code>{webhook.publicKey}</code> <CopyButton text={webhook.publicKey} />
    </>
  );
  return (
    <Panel>
      <Details
        items={[
          ["URL", <code>{addressOf(endpoint)}</code>],
          ["Receives", types],
          ["Only if", condition && <code>{condition}</code>],
          ["Body", webhook?.format === WebhookFormat.TEMPLATE ? "From your template" : undefined],
          ["Headers", Object.keys({ ...webhook?.headers, ...webhook?.eventHeaders }).join(", ")],
          ["Public key", publicKey],
        ]}
      />
    </Panel>
  );
}

function Verification({ endpoint }: { readonly endpoint: Subscription }) {
  const webhook = webhookOf(endpoint);
  return (
    webhook && (
      <details className="advanced">
        <summary>How to verify its requests</summary>
        <Panel>
          <VerifyCode webhook={webhook} />
        </Panel>
      </details>
    )
  );
}

function Problem({ endpoint }: { readonly endpoint: Subscription }) {
  const { name, state, disabledReason, disableTime, health } = endpoint;
  const missing = destinationOf(endpoint).missingCredentials;
  if (missing !== "") {
    return (
      <Notice tone="danger">
        <strong>Events wait, because the URL has a new host.</strong> Edit the endpoint to enter these again
        or remove them: <code>{missing}</code>
      </Notice>
    );
  }
  const kept = `We keep its ${hasWithdrawn(endpoint) ? "other " : ""}events, and send them when you resume it.`;
  if (state === SubscriptionState.DISABLED) {
    return (
      <Notice tone="danger">
        <strong>
          We stopped sending to this endpoint <Time value={disableTime} relative />.
        </strong>{" "}
        <WithLocalTimes>{disabledReason}</WithLocalTimes> {kept}
      </Notice>
    );
  }
  if (state === SubscriptionState.PAUSED)
    return <Notice tone="warning">This endpoint is paused. {kept}</Notice>;
  const { isPush } = destinationOf(endpoint);
  const actions = (
    <IfWritable>
      <div className="row wrap">
        {health?.failingSince && health.backlog > 0n && (
          <ActionButton
            size="small"
            icon={FastForward}
            run={() => api.subscriptions.resumeSubscription({ name })}
            done={
              isPush ? "Sending the waiting deliveries now." : "The waiting deliveries can be pulled now."
            }
          >
            Retry now
          </ActionButton>
        )}
        {Boolean(health?.failed) && <SendFailedButton endpoint={endpoint} />}
      </div>
    </IfWritable>
  );
  return (
    <ConditionNotice subscription={endpoint} action={actions}>
      {health?.failingSince && isPush && "Examples do not count as deliveries."}
    </ConditionNotice>
  );
}
