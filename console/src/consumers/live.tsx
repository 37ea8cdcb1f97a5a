import { type LiveConsumer, type Subscription } from "#gen/weir/v1/subscription_pb.ts";
import { Dash, Name, Text } from "../admin/values.tsx";
import { plural } from "../lib/format.ts";
import { Panel } from "../ui/panel.tsx";
import { type Column, Table } from "../ui/table.tsx";
import { Time } from "../ui/time.tsx";

/** A live consumer of a pull subscription, or the lack of any. */
export interface ConsumerRow {
  readonly subscription: Subscription;
  readonly consumer?: LiveConsumer;
}

const NONE = "No live consumer";
const UNNAMED = "Unnamed clients";

/** The columns that describe the consumer itself. */
export const CONSUMER_COLUMNS: readonly Column<ConsumerRow>[] = [
  {
    header: "Consumer",
    cell: ({ consumer }) =>
      consumer?.name ? (
        <Name>{consumer.name}</Name>
      ) : (
        <Text className="muted">{consumer ? UNNAMED : NONE}</Text>
      ),
  },
  {
    header: "Client",
    cell: ({ consumer }) =>
      consumer?.client ? <Text className="mono muted">{consumer.client}</Text> : <Dash />,
  },
  {
    header: "Last seen",
    width: 130,
    cell: ({ consumer }) => <Time value={consumer?.lastSeenTime} relative />,
  },
];

/** At least one row for a pull subscription, and none for any other. */
export function consumerRows(subscription: Subscription): ConsumerRow[] {
  if (subscription.destination.case !== "pull") return [];
  const consumers = subscription.health?.consumers ?? [];
  return consumers.length === 0
    ? [{ subscription }]
    : consumers.map((consumer) => ({ subscription, consumer }));
}

/** Identifies a row. */
export function consumerKey({ subscription, consumer }: ConsumerRow): string {
  return `${subscription.name} ${consumer?.name}`;
}

/** Names a pull subscription's live consumers in one line. */
export function describeConsumers({ health }: Subscription): string {
  const names = health?.consumers.map(({ name }) => name || UNNAMED) ?? [];
  if (names.length === 0) return NONE;
  // One entry stands for all clients without a name, so their number is unknown.
  return `${names.includes(UNNAMED) ? "" : `${plural(names.length, "consumer")}: `}${names.join(", ")}`;
}

/** A pull subscription's live consumers. It shows nothing for any other subscription. */
export function LiveConsumers({ subscription }: { readonly subscription: Subscription }) {
  const rows = consumerRows(subscription);
  if (rows.length === 0) return null;
  return (
    <Panel flush>
      <Table label="Consumers" columns={CONSUMER_COLUMNS} rows={rows} rowKey={consumerKey} />
    </Panel>
  );
}
