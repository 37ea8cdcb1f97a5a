import { Component, type ReactNode } from "react";

import { ErrorNotice } from "./feedback.tsx";

/** Shows a rendering error in place of its children, so that the rest of the page keeps working. */
export class ErrorBoundary extends Component<{ readonly children: ReactNode }, { readonly error: unknown }> {
  override state = { error: undefined };

  static getDerivedStateFromError(error: unknown) {
    return { error };
  }

  override render() {
    const { error } = this.state;
    if (error === undefined) return this.props.children;
    return <ErrorNotice error={error} onRetry={() => location.reload()} />;
  }
}
