import { ChevronRight } from "lucide-react";
import { type ReactNode } from "react";
import { Link } from "wouter";

import { APP_NAME } from "../api/environment.ts";

interface PageProps {
  readonly title: string;
  readonly description?: ReactNode;
  /** The list that this page belongs to. */
  readonly parent?: { readonly label: string; readonly href: string };
  /** Shown after the title, such as a Badge. */
  readonly status?: ReactNode;
  readonly actions?: ReactNode;
  /** Fills the window instead of scrolling. */
  readonly fill?: boolean;
  readonly children?: ReactNode;
}

/** A page with its header. Its children are stacked. */
export function Page({ title, description, parent, status, actions, fill = false, children }: PageProps) {
  return (
    <div className="page" data-fill={fill || undefined}>
      <title>{`${title} · ${APP_NAME}`}</title>
      <header className="page-header">
        <div className="page-title">
          {parent && (
            <>
              <Link href={parent.href}>{parent.label}</Link>
              <ChevronRight />
            </>
          )}
          <h1>{title}</h1>
          {status}
          {description !== undefined && <p className="truncate">{description}</p>}
        </div>
        <div className="row">{actions}</div>
      </header>
      <div className="page-body">{children}</div>
    </div>
  );
}
