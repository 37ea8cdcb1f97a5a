import { useQuery } from "@connectrpc/connect-query";
import { LoaderCircle } from "lucide-react";
import { useState } from "react";

import { type Source, SourceService } from "#gen/weir/v1/source_pb.ts";
import { describeIds, describeReach, notableCounts } from "#frontend/sources/hints.ts";
import { describeRetries, urlForProvider } from "#frontend/sources/retries.ts";
import { LIVE } from "../admin/clients.ts";
import { DetailPage } from "../admin/navigation.tsx";
import { idOf } from "../admin/values.tsx";
import { useMissingScope } from "../auth/session.ts";
import { plural } from "../lib/format.ts";
import { Button } from "../ui/button.tsx";
import { CodeBlock, Details } from "../ui/details.tsx";
import { Notice } from "../ui/feedback.tsx";
import { Loaded, Panel } from "../ui/panel.tsx";
import { Time } from "../ui/time.tsx";
import { SourceActions } from "./actions.tsx";
import { LatestEvents } from "./events.tsx";
import { RejectionCounts, Rejections } from "./rejections.tsx";
import { RotateDialog } from "./secret.tsx";
import { providerLabel, StatusBadge } from "./status.tsx";

/** One source: its URL, and what it accepts and rejects, as that happens. */
export function SourceDetail({ name }: { readonly name: string }) {
  const query = useQuery(SourceService.method.getSource, { name }, LIVE);
  const current = query.data?.source;
  return (
    <DetailPage
      title={idOf(name)}
      parent={{ label: "Inbound webhooks", href: "/sources" }}
      status={current && <StatusBadge source={current} />}
      description={current?.description}
      actions={current && <SourceActions source={current} />}
    >
      <Loaded query={query}>
        {({ source }) =>
          source && (
            <>
              {(source.lacksSecret || source.health?.onlyRejects) && <OnlyRejects source={source} />}
              <div className="admin-split" data-equal-height>
                <Endpoint source={source} />
                <RejectionCounts counts={source.health?.rejectedCounts ?? {}} />
              </div>
              <LatestEvents name={name} />
              {source.health?.lastRejection && <Rejections parent={name} />}
            </>
          )
        }
      </Loaded>
    </DetailPage>
  );
}

function OnlyRejects({ source }: { readonly source: Source }) {
  const { health, lacksSecret } = source;
  const [isRotating, setRotating] = useState(false);
  const cannotPublish = useMissingScope("events.write");
  const action = (lacksSecret || health?.lastRejection?.reason === "SIGNATURE_MISMATCH") && (
    <Button
      size="small"
      scope="sources.write"
      disabledReason={cannotPublish}
      onClick={() => setRotating(true)}
    >
      {lacksSecret ? "Set the secret…" : "Correct the secret…"}
    </Button>
  );
  return (
    <>
      <Notice tone="warning" action={action}>
        <strong>
          {lacksSecret
            ? "This inbound webhook has no secret yet."
            : "This inbound webhook only rejects requests."}
        </strong>{" "}
        {lacksSecret
          ? "It rejects every event until it has the provider's secret."
          : health?.lastRejection?.likelyCause}
      </Notice>
      {isRotating && <RotateDialog isCorrection source={source} onClose={() => setRotating(false)} />}
    </>
  );
}

function Endpoint({ source }: { readonly source: Source }) {
  const { tenant, health, oldSecretExpireTime } = source;
  const accepted = health?.lastAcceptTime ? (
    <>
      {plural(health.acceptedCount, "request")}, the latest <Time value={health.lastAcceptTime} relative />
    </>
  ) : (
    <span className="row">
      <LoaderCircle className="spin" /> Waiting for the first request with a valid signature
    </span>
  );
  return (
    <Panel title="URL" description="Give it to the provider.">
      <div className="stack">
        <CodeBlock label="URL of the inbound webhook" text={urlForProvider(source)} />
        {source.urlWarning && <Notice tone="warning">{source.urlWarning}</Notice>}
        {describeReach(source) && <p className="muted">{describeReach(source)}</p>}
        <Details
          items={[
            ["Provider", providerLabel(source)],
            ["Retries a 503", describeRetries(source)],
            ["Verify token", source.verifyToken && <code>{source.verifyToken}</code>],
            ["Tenant", tenant],
            ["Kept headers", source.keptHeaders.join(", ")],
            ["Kept parameters", source.keptQueryParameters.join(", ")],
            ["Id from", describeIds(source)],
            ["Subject from", source.locations?.subject],
            ["Accepted", accepted],
            ...notableCounts(source).map(
              ([label, count, outcome]) => [label, `${plural(count, "request")}, ${outcome}`] as const,
            ),
            [
              "Handshake answered",
              health?.lastHandshakeTime && <Time value={health.lastHandshakeTime} relative />,
            ],
            ["Old secret expires", oldSecretExpireTime && <Time value={oldSecretExpireTime} relative />],
          ]}
        />
      </div>
    </Panel>
  );
}
