import { Histogram } from './histogram.ts';
import { openLines } from './line-callers.ts';
import { openPromises, writeAll } from './promise-callers.ts';
import type { Answer, Callers, Order, Seen, Task } from './requests.ts';

async function run(task: Task): Promise<Seen> {
  const { way, rate, warmUp, duration } = task;
  const answered = new Histogram();
  const callers = way === 'lines' ? await openLines(task, answered) : await openPromises(task, answered);
  if (rate === undefined) callers.begin();
  const pacer = rate === undefined ? undefined : pace(rate, callers);
  await pause(warmUp);

  answered.clear();
  const cpu = process.cpuUsage();
  const began = performance.now();
  await pause(duration);
  const took = performance.now() - began;
  const { user, system } = process.cpuUsage(cpu);
  const seen = {
    opsPerSecond: (answered.total * 1_000) / took,
    p50: answered.percentile(0.5),
    p99: answered.percentile(0.99),
    p999: answered.percentile(0.999),
    cpu: (user + system) / 1_000 / took,
  };
  clearInterval(pacer);
  await callers.stop();
  if (seen.opsPerSecond === 0) throw new Error(`${task.address} answered nothing in ${duration} ms`);
  return seen;
}

/**
 * Sends requests at a fixed rate. All requests of a millisecond are due when it begins, and their latency counts from then,
 * even if this process sends them late. So if a server stalls, all requests that were due meanwhile count as slow.
 */
function pace(rate: number, callers: Callers): NodeJS.Timeout {
  const start = Math.ceil(performance.now());
  let sent = 0;
  let at = start;
  return setInterval(() => {
    for (; at <= performance.now(); at += 1) {
      const due = Math.floor(((at - start) * rate) / 1_000) - sent;
      if (due > 0) callers.send(due, at);
      sent += due;
    }
  }, 1);
}

const pause = (ms: number) => new Promise(resolve => setTimeout(resolve, ms));

async function carryOut(order: Order): Promise<Answer> {
  if ('run' in order) return { seen: await run(order.run) };
  await writeAll(order.prepare);
  return {};
}

process.on('disconnect', () => process.exit(0));
process.on('message', (order: Order) => {
  carryOut(order)
    .catch((error: unknown) => ({ error: error instanceof Error ? error.message : String(error) }))
    .then(answer => process.send?.(answer));
});
