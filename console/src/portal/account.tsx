import { createContext, type ReactNode, use } from "react";

/** Whose portal this is, and what the link allows. */
export interface Account {
  /** "tenants/{tenant}". */
  readonly name: string;
  readonly label: string;
  readonly isReadOnly: boolean;
  readonly maxEndpoints: number;
}

/** The account of the open link. */
export const AccountContext = createContext<Account>({
  name: "",
  label: "",
  isReadOnly: true,
  maxEndpoints: 0,
});

/** Shows its children unless the link is read-only. */
export function IfWritable({ children }: { readonly children: ReactNode }) {
  return use(AccountContext).isReadOnly ? null : children;
}
