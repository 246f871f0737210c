import type { NodeInspector } from '../../../server/node/options.ts';
import type { ListeningReport, NodeReport, ReportRequest } from '../../../server/ports/parent-messages.ts';
import { messageViewOf } from '../../../server/replica/view.ts';

/** Messages beyond this limit are counted, but not included in a report. */
const MAX_REPORTED_MESSAGES = 100;

/** Sends reports about the node over the IPC channel while the parent process (the lab) requests them. */
export function serveParentObserver(internals: NodeInspector): void {
  if (process.send === undefined) return;
  let timer: NodeJS.Timeout | undefined;
  process.on('message', (message: unknown) => {
    if (!isObserveRequest(message)) return;
    clearInterval(timer);
    internals.setPace(message.pace);
    internals.onSend(undefined);
    timer = message.every > 0 ? startReporting(internals, message) : undefined;
  });
  // If the parent exits, the node continues at its normal speed.
  process.once('disconnect', () => {
    clearInterval(timer);
    internals.setPace(1);
    internals.onSend(undefined);
  });
  // The channel must not keep the process running.
  process.channel?.unref();
}

/** Does nothing without an IPC channel. The parent may have just exited, so a send error is ignored. */
export function sendToParent(report: ListeningReport | NodeReport): void {
  process.send?.(report, undefined, undefined, () => {});
}

function isObserveRequest(message: unknown): message is ReportRequest {
  return (message as Partial<ReportRequest> | null)?.raftline === 'look';
}

function startReporting(internals: NodeInspector, { every, isDetailed }: ReportRequest): NodeJS.Timeout {
  let messages: NodeReport['messages'][number][] = [];
  let counts: Record<string, number> = {};
  let lastViewJson = '';
  internals.onSend((to, message) => {
    counts[to] = (counts[to] ?? 0) + 1;
    if (isDetailed && messages.length < MAX_REPORTED_MESSAGES)
      messages.push({ ...messageViewOf(message), to, at: performance.now() });
  });
  const sendReport = () => {
    const view = internals.view();
    const text = JSON.stringify(view);
    const hasChanges = text !== lastViewJson || Object.keys(counts).length > 0;
    if (!hasChanges) return;
    const now = performance.now();
    const messagesWithAge = messages.map(message => ({ ...message, at: now - message.at }));
    const update: NodeReport = {
      raftline: 'report',
      ...(text !== lastViewJson && view && { view }),
      messages: messagesWithAge,
      counts,
    };
    sendToParent(update);
    lastViewJson = text;
    messages = [];
    counts = {};
  };
  return setInterval(sendReport, every).unref();
}
