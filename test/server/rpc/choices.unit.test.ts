import { globSync } from "node:fs";
import { join } from "node:path";
import { type DescMessage, type DescService, fromJsonString } from "@bufbuild/protobuf";
import { expect, test } from "vitest";

import { CHOICES, listChoices } from "../../../server/rpc/choices.ts";

/** A request may leave out `start` and `data`. The error for CloudEvents' `attr` is in lib/core/cloudevents/event-message.ts. */
const WITHOUT_LIST = ["start", "data", "attr"];

async function messagesOfRequests(): Promise<ReadonlySet<DescMessage>> {
  const paths = globSync(join(import.meta.dirname, "../../../sdk/gen/weir/**/*_pb.ts"));
  const modules = await Promise.all(
    paths.map((path) => import(path) as Promise<Record<string, Partial<DescService>>>),
  );
  const methods = modules.flatMap((each) => Object.values(each)).flatMap((each) => each.methods ?? []);
  const messages = new Set(methods.map(({ input }) => input));
  for (const { fields } of messages) for (const { message } of fields) if (message) messages.add(message);
  return messages;
}

test("every oneof that a request must set has valid JSON for each of its choices", async () => {
  const oneofs = [...(await messagesOfRequests())]
    .flatMap((message) => message.oneofs)
    .filter(({ name }) => !WITHOUT_LIST.includes(name));
  expect(oneofs.map(({ name }) => name).toSorted()).toEqual(Object.keys(CHOICES).toSorted());
  for (const { name, parent, fields } of oneofs) {
    const members = listChoices(name as keyof typeof CHOICES).split(" or ");
    expect(members.map((member) => fromJsonString(parent, `{${member}}`))).toMatchObject(
      fields.map(({ localName }) => ({ [name]: { case: localName } })),
    );
  }
});
