// The volumes on all hosts, with their sizes and the age of their last standby copy and backup.

import { volumeActions } from "../actions/data.js";
import { h } from "../core/dom.js";
import { bytes, dateAndTime, invocation } from "../core/format.js";
import { query } from "../data/query.js";
import { findNode, worstFirst } from "../data/states.js";
import { searched, searchField } from "../ui/controls.js";
import { icon } from "../ui/icons.js";
import { empty, gaps, heading, lines, notice, section } from "../ui/layout.js";
import { table } from "../ui/table.js";
import { age, aside, command, hostLink, serviceLink, state } from "../ui/text.js";

/** Measuring walks through all files, so it is done rarely. */
const MEASURE_EVERY_MS = 5 * 60_000;
/** Listing has a node read each backup target. */
const LIST_EVERY_MS = 60_000;

/** @param {Api.Volume} volume */
const keyOf = (volume) => `${volume.node} ${volume.project} ${volume.docker_name}`;

/** @param {Api.Volume} volume */
const nameOf = (volume) => (volume.project ? `${volume.project}/${volume.name}` : volume.docker_name);

/** @param {Page} page @returns {View} */
export function open({ signal }) {
  const measured = query("History/ListVolumes", { sizes: true }, signal, {
    everyMs: MEASURE_EVERY_MS,
    followsChanges: false,
  });
  const present = query("History/ListVolumes", {}, signal, { everyMs: LIST_EVERY_MS });
  /** @type {Query<Api.ListBackupsResponse> | undefined} */
  let backups;
  return (snapshot) => {
    if (snapshot.volumes.some((volume) => volume.wal)) {
      backups ??= query("Copies/ListBackups", {}, signal, { everyMs: LIST_EVERY_MS, followsChanges: false });
    }
    const sizes = new Map(measured.value?.volumes.map((volume) => [keyOf(volume), volume.size]));
    const unrecorded = present.value?.volumes.filter(({ state }) => state === "unmanaged" || state === "deleted");
    const volumes = [...snapshot.volumes, ...(unrecorded ?? [])].map((volume) => ({
      ...volume,
      size: sizes.get(keyOf(volume)),
      state:
        volume.state !== "abandoned" && findNode(snapshot, volume.node)?.state === "down" ? "host-down" : volume.state,
    }));
    const shown = worstFirst(searched(volumes, (volume) => [nameOf(volume), volume.state, ...volume.services]));
    return [
      heading("Volumes", {
        summary: "Where your data is, and how old its copies are.",
        actions: searchField("Search volumes"),
      }),
      table({
        name: "Volumes",
        rows: shown.filter((volume) => !volume.set_aside),
        key: keyOf,
        columns: {
          Volume: (volume) => [nameOf(volume), aside(volume.path)],
          State: (volume) => state(volume.state),
          Host: (volume) => hostLink(snapshot, volume.node),
          Size: sizeOf,
          "Used by": (volume) => users(snapshot, volume),
          "Standby copy": ({ standby }) => lastCopy(standby),
          Backup: ({ backup }) => lastCopy(backup),
          "Restore last worked": ({ restore_test: test }) => lastCopy(test && { ...test, place: "" }),
          ...(volumes.some(volumeActions) && { Actions: volumeActions }),
        },
        none: empty("No volumes yet", "A volume appears here when a service first mounts it."),
      }),
      shown.map(problemsOfCopies),
      shown.some((volume) => volume.set_aside) && setAside(snapshot, shown),
      backups && restorableTimes(backups),
      gaps(measured.error ? [`Sizes could not be measured: ${measured.error}`] : measured.value?.problems),
    ];
  };
}

/** @param {Api.Volume} volume */
const sizeOf = ({ size }) => size && `${size.partial ? "over " : ""}${bytes(size.bytes)}`;

/** @param {string} line */
const commandHere = (line) => command(line.replace("ctl", () => invocation.ctl));

/** @param {Api.Snapshot} snapshot @param {Api.Volume[]} volumes */
const setAside = (snapshot, volumes) =>
  section(
    "Set aside",
    table({
      name: "Set aside",
      pageFilter: "aside",
      none: undefined,
      rows: volumes.flatMap((volume) => (volume.set_aside ? [{ volume, data: volume.set_aside }] : [])),
      key: ({ volume }) => keyOf(volume),
      columns: {
        Volume: ({ data }) => data.was,
        State: ({ data }) => [state(data.kind), h("small", age(data.since_unix_ms))],
        Host: ({ volume }) => hostLink(snapshot, volume.node),
        Size: ({ volume }) => sizeOf(volume),
        "Kept until": ({ data }) => (data.until_unix_ms ? dateAndTime(Number(data.until_unix_ms)) : "You remove it"),
        "Bring back or remove": ({ data }) => [data.recover_command, data.remove_command].map(commandHere),
      },
    }),
  );

/** @param {Query<Api.ListBackupsResponse>} backups */
const restorableTimes = ({ value, error }) =>
  section("Times that can be restored", [
    value &&
      table({
        name: "Times that can be restored",
        rows: value.spans,
        key: (span) => `${span.target} ${span.origin} ${span.project}/${span.volume} ${span.from_unix_ms}`,
        columns: {
          Volume: (span) => [
            `${span.project}/${span.volume}`,
            span.provenance === "BACKUP_PROVENANCE_FOREIGN" && aside(`cluster ${span.origin}`),
            span.of_earlier_project && aside("earlier project"),
            span.clock_in_doubt && aside("the clock may have been wrong"),
          ],
          From: (span) => dateAndTime(Number(span.from_unix_ms)),
          Until: (span) => dateAndTime(Number(span.until_unix_ms)),
          Target: (span) => span.target,
        },
        none: empty("None yet", "The first backup has to finish, and the log after it has to be shipped."),
      }),
    h("p.muted", "To restore, run ", h("code", "ctl backup restore PROJECT/VOLUME --at TIME"), "."),
    gaps(error ? [`The backups could not be listed: ${error}`] : value?.problems),
  ]);

/** @param {Api.Snapshot} snapshot @param {Api.Volume} volume */
function users(snapshot, volume) {
  const services = volume.services.map((name) => {
    const [project, service] = name.split("/");
    return serviceLink(snapshot, { project, service }, name);
  });
  return lines([...services, ...volume.foreign_users.map(({ name }) => name)], 3);
}

/** @param {Api.CopyStatus | undefined} copy */
function lastCopy(copy) {
  if (!copy) return h("span.muted", "not set up");
  const sync = copy.in_sync ? "in sync" : "not in sync";
  const taken = copy.in_sync === undefined ? (age(copy.taken_at_unix_ms) ?? "none yet") : sync;
  return [
    h("span.state", { class: copy.problem && "warn" }, copy.problem && icon("warn"), taken),
    copy.empty && aside("empty"),
    copy.place && aside(`on ${copy.place}${copy.outdated ? ", outdated" : ""}`),
  ];
}

/**
 * They stand below the table, because another column would push the buttons out of sight.
 * @param {Api.Volume} volume
 */
const problemsOfCopies = (volume) =>
  [volume.standby, volume.backup, volume.restore_test, volume.wal].map(
    (copy) => copy?.problem && notice(`${nameOf(volume)}: ${copy.problem}`),
  );
