import { type ReactNode, useId } from "react";

import { Age } from "./age.tsx";
import { ErrorBoundary } from "./error-boundary.tsx";
import { ErrorNotice, Skeleton } from "./feedback.tsx";

/** The part of a TanStack query result that a panel needs. */
export interface Loadable<T> {
  readonly data: T | undefined;
  readonly error: unknown;
  readonly refetch: () => unknown;
  /** When the data was read, in epoch milliseconds. */
  readonly dataUpdatedAt?: number;
}

interface LoadedProps<T> {
  readonly query: Loadable<T>;
  readonly children: (data: T) => ReactNode;
}

/** Shows a skeleton, the server's error or the data. If a refresh fails, the last data stays below the error. */
export function Loaded<T>({ query: { data, error, refetch }, children }: LoadedProps<T>) {
  if (data === undefined && !error) return <Skeleton />;
  return (
    <>
      <ErrorNotice error={error} onRetry={refetch} />
      {data !== undefined && <Render data={data} render={children} />}
    </>
  );
}

/** Calls `render` in its own component, so that the nearest error boundary catches what it throws. */
function Render<T>({ data, render }: { readonly data: T; readonly render: (data: T) => ReactNode }) {
  return render(data);
}

type PanelProps<T> = {
  readonly title?: string;
  readonly description?: ReactNode;
  readonly actions?: ReactNode;
  /** Removes the padding, for a table. */
  readonly flush?: boolean;
  /** For a list that is read together with another one, which says how old both are. */
  readonly hideAge?: boolean;
  readonly className?: string;
} & (LoadedProps<T> | { readonly query?: undefined; readonly children: ReactNode });

/**
 * A card. With a `query` it loads and fails on its own, and its child is a function of the data. A list, which is
 * flush, also says how old it is if it has not been refreshed lately.
 */
export function Panel<T>(props: PanelProps<T>) {
  const { title, description, actions, flush = false, hideAge = false, className = "", query } = props;
  const id = useId();
  return (
    <section className={`panel ${className}`} aria-labelledby={title === undefined ? undefined : id}>
      {title !== undefined && (
        <header className="panel-header">
          <h2 id={id}>{title}</h2>
          <span className="muted truncate grow">{description}</span>
          <div className="row">{actions}</div>
        </header>
      )}
      <div className="panel-body" data-flush={flush || undefined}>
        <ErrorBoundary>
          {props.query === undefined ? props.children : <Loaded query={props.query}>{props.children}</Loaded>}
        </ErrorBoundary>
      </div>
      {flush && !hideAge && query?.data !== undefined && query.dataUpdatedAt ? (
        <Age loadedAt={query.dataUpdatedAt} onRefresh={query.refetch} />
      ) : null}
    </section>
  );
}
