// The tiles: throughput, latency and failures over time, and the regions at risk.

/** Draws layers of `[colour, value of a frame]`, each over the previous one, and returns the peak. */
function drawChart(name, layers) {
  const frames = shownFrames(), width = 100 * FRAME_MS / windowMs();
  const peak = Math.max(0, ...frames.map(frame => layers[0]?.[1](frame) ?? 0));
  $(`${name}-chart`).replaceChildren(...layers.map(([colour, valueOf]) => {
    const path = document.createElementNS('http://www.w3.org/2000/svg', 'path');
    const bar = frame => `M${100 * timeShare(frame.until_ms)} 1v${-(valueOf(frame) ?? 0) / (peak || 1)}h${-width}V1Z`;
    path.setAttribute('d', frames.map(bar).join(''));
    path.style.fill = colour;
    return path;
  }));
  return peak;
}

const keyEntry = (colour, name) => el('span', { style: `--colour: ${colour}` }, String(name));

function showTile(name, value, note, state = '') {
  fill(name, value);
  fill(`${name}-note`, note);
  $(name).closest('section').className = state;
}

/** Without a scheduler leader, the last figures would look current. */
function clearTiles() {
  for (const { id } of document.querySelectorAll('#tiles output')) showTile(id, 'unknown', '');
}

function showTiles() {
  const frame = currentFrame(), total = frame?.total, unavailable = cluster.unavailable_regions.length;
  const failed = total?.failures ? total.failures / (total.failures + served(total)) : 0;
  const isFailing = unavailable || failed > .5, state = isFailing ? 'wrong' : '';
  const stores = [...new Set(shownFrames().flatMap(frame => Object.keys(frame.stores)))].map(Number);
  for (const kind of ['read', 'write']) {
    const rate = `${kind}s`, latency = `${kind}_ms`;
    const stack = (store, at) => [colourOf(store), frame => sum(stores.slice(at).map(id => frame.stores[id]?.[rate] ?? 0))];
    showTile(rate, total ? rateText(total[rate]) : 'unknown', `peak ${rateText(drawChart(rate, stores.map(stack)))}`, state);
    fill(`${rate}-key`, 'stores', ...stores.map(store => keyEntry(colourOf(store), store)));

    const peak = drawChart(`${kind}-latency`, [['var(--faint)', frame => frame.total[latency]?.[1]], ['var(--quiet)', frame => frame.total[latency]?.[0]]]);
    fill(`${kind}-latency-key`, keyEntry('var(--quiet)', 'median'), keyEntry('var(--faint)', 'p99'));
    const [median, p99] = total?.[latency] ?? [];
    const note = !p99 ? '' : isFailing ? 'without the failed requests' : `median ${msText(median)} · peak ${msText(peak)}`;
    showTile(`${kind}-latency`, p99 ? msText(p99) : !total ? 'unknown' : isFailing ? 'none served' : 'idle', note, state);
  }
  const peak = drawChart('failures', [['var(--wrong)', frame => frame.total.failures]]);
  const silent = cluster.stores.filter(store => !frame?.stores[store.id]).length;
  const note = silent ? `no report from ${many(silent, 'store')}` : failed ? `${percent(failed)} of requests` : `peak ${rateText(peak)}`;
  showTile('failures', total ? rateText(total.failures) : 'unknown', note, state || (failed > .01 ? 'heals' : ''));

  const risk = cluster.regions_at_risk;
  if (unavailable) showTile('risk', many(risk ?? 0, 'region'), `besides ${number(unavailable)} already unavailable`, 'wrong');
  else showTile('risk', risk === undefined ? 'unknown' : many(risk, 'region'), `of ${number(cluster.region_count)}`, risk ? 'heals' : '');
}

