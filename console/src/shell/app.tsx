import { Compass, Lock } from "lucide-react";
import { Suspense } from "react";
import { Link, Route, Switch } from "wouter";

import { session, useMissingScope } from "../auth/session.ts";
import { SignInAgainDialog, SignInPage } from "../auth/sign-in.tsx";
import { ErasureWatcher } from "../erasures/watcher.ts";
import { useStore } from "../lib/store.ts";
import { AddressCheck } from "../ui/address-check.tsx";
import { ErrorBoundary } from "../ui/error-boundary.tsx";
import { EmptyState } from "../ui/feedback.tsx";
import { Page } from "../ui/page.tsx";
import { ShownOnceOutlet } from "../ui/shown-once.tsx";
import { type PageRoute, ROUTES } from "./routes.ts";
import { Sidebar } from "./sidebar.tsx";

/** The whole console. */
export function App() {
  const current = useStore(session);
  if (current === undefined) return <SignInPage />;
  return (
    <>
      <ErasureWatcher />
      <div className="shell">
        <Sidebar session={current} />
        <main>
          <Switch>
            {ROUTES.map((route) => (
              <Route key={route.path} path={route.path}>
                <RoutedPage key={route.path} route={route} />
              </Route>
            ))}
            <Route component={NotFound} />
          </Switch>
        </main>
      </div>
      <ShownOnceOutlet />
      <Suspense>
        {current.rejection !== undefined && <SignInAgainDialog reason={current.rejection} />}
      </Suspense>
    </>
  );
}

function RoutedPage({
  route: { page: Content, scope, orNarrow = false, link },
}: {
  readonly route: PageRoute;
}) {
  const missing = useMissingScope(scope, { orNarrow });
  if (missing !== undefined) {
    return (
      <Page title={link?.label ?? "No access"}>
        <EmptyState
          icon={Lock}
          title="You cannot view this page"
          action={ROUTES.map((route) => (
            <LinkIfAllowed key={route.path} route={route} />
          ))}
        >
          {missing} Sign in with a token that does.
        </EmptyState>
      </Page>
    );
  }
  return (
    <ErrorBoundary>
      <Suspense>
        <AddressCheck>
          <Content />
        </AddressCheck>
      </Suspense>
    </ErrorBoundary>
  );
}

function LinkIfAllowed({ route: { path, scope, orNarrow = false, link } }: { readonly route: PageRoute }) {
  const isAllowed = useMissingScope(scope, { orNarrow }) === undefined;
  return scope && link && isAllowed && <Link href={path}>Go to {link.label}</Link>;
}

function NotFound() {
  return (
    <Page title="Not found">
      <EmptyState
        icon={Compass}
        title="There is no page at this address"
        action={<Link href="/">Go to the overview</Link>}
      />
    </Page>
  );
}
