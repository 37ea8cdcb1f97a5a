import { useQuery } from "@connectrpc/connect-query";
import { ArrowLeft, Clock, Link2Off } from "lucide-react";
import { lazy, type ReactNode, Suspense, useEffect, useLayoutEffect, useState } from "react";
import { Redirect, Route, Switch, useLocation } from "wouter";

import { TenantService } from "#gen/weir/v1/tenant_pb.ts";
import { APP_NAME } from "../api/environment.ts";
import { session } from "../auth/session.ts";
import { toMs } from "../lib/format.ts";
import { useStore } from "../lib/store.ts";
import { useParams } from "../lib/url-state.ts";
import { tenantLabel } from "../tenants/names.ts";
import { AddressCheck } from "../ui/address-check.tsx";
import { ErrorBoundary } from "../ui/error-boundary.tsx";
import { EmptyState, ErrorNotice } from "../ui/feedback.tsx";
import { unsavedWork } from "../ui/forms/unsaved-work.ts";
import { ShownOnceOutlet } from "../ui/shown-once.tsx";
import { type Account, AccountContext, portalDefaults } from "./account.tsx";
import { Brand, RETURN_URL } from "./brand.tsx";
import { ExpiredNotice, ExpiryWarning } from "./expiry.tsx";
import { Header } from "./header.tsx";
import { askForLink, rememberPage, returnToPage } from "./link.ts";

const Endpoints = lazy(() => import("./endpoints/list.tsx"));
const Endpoint = lazy(() => import("./endpoints/detail.tsx"));
const EndpointForm = lazy(() => import("./endpoints/form.tsx"));
const Deliveries = lazy(() => import("./deliveries/list.tsx"));
const Delivery = lazy(() => import("./deliveries/detail.tsx"));
const Events = lazy(() => import("./events/list.tsx"));
const Event = lazy(() => import("./events/detail.tsx"));
const Reference = lazy(() => import("./reference/page.tsx"));

/** The whole portal. */
export function Portal() {
  const current = useStore(session);
  const hasUnsavedWork = useStore(unsavedWork) > 0;
  const [isWorkGivenUp, setWorkGivenUp] = useState(false);
  // A revoked link shows nothing more, whatever is on the page.
  const isKeptOpen = current?.hasRunOut === true && hasUnsavedWork && !isWorkGivenUp;
  const isRejected = current?.rejection !== undefined && !isKeptOpen;
  const { data, error, refetch } = useQuery(
    TenantService.method.getCurrentTenant,
    {},
    { enabled: current !== undefined, staleTime: "static" },
  );
  const tenant = data?.tenant?.name;
  useLayoutEffect(() => {
    // A link that never worked is not reported, because a page that renews it would do so for ever.
    if (tenant === undefined) return;
    if (!isRejected) return returnToPage(tenant);
    rememberPage(tenant);
    askForLink();
  }, [tenant, isRejected]);

  if (current === undefined) return <NoAccess cause="missing" />;
  if (isRejected) return <NoAccess cause={current.hasRunOut ? "expired" : "rejected"} />;
  if (data?.tenant === undefined) {
    return (
      error && (
        <Card title="Unavailable">
          <ErrorNotice error={error} onRetry={refetch} />
        </Card>
      )
    );
  }
  const { name, displayName, effectiveLimits } = data.tenant;
  const expireTime = data.token?.expireTime;
  const account: Account = {
    name,
    label: displayName || tenantLabel(name),
    isReadOnly: data.token?.readOnly ?? true,
    maxEndpoints: effectiveLimits?.subscriptions ?? 0,
    defaults: portalDefaults(data.webhookDefaults),
  };
  const linkNotice = isKeptOpen ? (
    <ExpiredNotice onContinue={() => setWorkGivenUp(true)} />
  ) : (
    hasUnsavedWork && expireTime && <ExpiryWarning expiresAt={toMs(expireTime)} />
  );
  return (
    <AccountContext value={account}>
      <Header />
      {linkNotice}
      <Pages isReadOnly={account.isReadOnly} />
      <ShownOnceOutlet notice={linkNotice} />
    </AccountContext>
  );
}

function Pages({ isReadOnly }: { readonly isReadOnly: boolean }) {
  const [path] = useLocation();
  const page = `${path} ${useParams().get("name")}`;
  useEffect(() => {
    scrollTo(0, 0);
  }, [page]);
  return (
    <main>
      <ErrorBoundary key={page}>
        <Suspense>
          <AddressCheck>
            <Switch>
              <Route path="/" component={Endpoints} />
              <Route path="/endpoint" component={Endpoint} />
              {!isReadOnly && <Route path="/edit" component={EndpointForm} />}
              <Route path="/deliveries" component={Deliveries} />
              <Route path="/delivery" component={Delivery} />
              <Route path="/events" component={Events} />
              <Route path="/event" component={Event} />
              <Route path="/reference" component={Reference} />
              <Redirect to="/" replace />
            </Switch>
          </AddressCheck>
        </Suspense>
      </ErrorBoundary>
    </main>
  );
}

const NO_ACCESS = {
  missing: "This page needs a link from your account",
  expired: "This link has expired",
  // The link may have been revoked, or its tenant may have been deleted with all its endpoints.
  rejected: "This link no longer works",
};

function NoAccess({ cause }: { readonly cause: keyof typeof NO_ACCESS }) {
  const title = NO_ACCESS[cause];
  const isExpired = cause === "expired";
  const back = RETURN_URL && (
    <a className="button button-primary" href={RETURN_URL} target="_top">
      <ArrowLeft />
      Back to {APP_NAME}
    </a>
  );
  return (
    <Card title={title}>
      <EmptyState icon={isExpired ? Clock : Link2Off} title={title} action={back}>
        Open the webhook settings in your account again.{" "}
        {isExpired && "An expired link does not affect your endpoints."}
      </EmptyState>
    </Card>
  );
}

function Card({ title, children }: { readonly title: string; readonly children: ReactNode }) {
  return (
    <main className="sign-in">
      <title>{`${title} · ${APP_NAME}`}</title>
      <div className="sign-in-card stack">
        <Brand />
        {children}
      </div>
    </main>
  );
}
