import "./admin.css";

import { ChevronRight, ChevronsLeft } from "lucide-react";
import { type ComponentProps } from "react";
import { useLocation } from "wouter";

import { useKeys } from "../lib/keys.ts";
import { href, type Params, setParams, useParams } from "../lib/url-state.ts";
import { Button } from "../ui/button.tsx";
import { Page } from "../ui/page.tsx";

/** Returns a function that links to the current view with some parameters changed. */
export function useHrefWith(): (changes: Params) => string {
  const [path] = useLocation();
  const params = useParams();
  return (changes) => href(path, { ...Object.fromEntries(params), ...changes });
}

/** The page of one resource. Escape returns to its parent. */
export function DetailPage(props: ComponentProps<typeof Page>) {
  const [, navigate] = useLocation();
  const { parent } = props;
  useKeys({ Escape: parent && (() => navigate(parent.href)) });
  return <Page {...props} />;
}

/** The page token in the URL. */
export function usePageToken(): string {
  return useParams().get("page") ?? "";
}

/** Changes what a list shows, and returns to its first page. */
export function setListParams(changes: Params): void {
  setParams({ ...changes, page: undefined });
}

/** The footer of a list with several pages. */
export function Pager({ next }: { readonly next: string }) {
  const isFirst = usePageToken() === "";
  if (isFirst && next === "") return null;
  return (
    <div className="panel-footer">
      <Button size="small" icon={ChevronsLeft} disabled={isFirst} onClick={() => setListParams({})}>
        First page
      </Button>
      <Button size="small" disabled={next === ""} onClick={() => setParams({ page: next })}>
        Next page
        <ChevronRight />
      </Button>
    </div>
  );
}
