// Draws the results of /api/v1/history/trend with uPlot. Times are UTC milliseconds.
"use strict";
window.trendChart = (() => {
  const COLOURS = ["#1592a8", "#d9730d", "#8a63d2", "#2f9e44", "#d6459b", "#8d7b2a"];
  const HEIGHT = 360;
  const CHARACTER_WIDTH = 8;
  const RIGHT = 1;
  const LEFT = 3;
  // uPlot needs different times.
  const TIE_MS = 0.001;
  const END = Symbol("end");
  const style = (name) => getComputedStyle(document.documentElement).getPropertyValue(name);

  const pointsOf = ({ before, points }) => (before ? [before, ...points] : points);

  // A value holds until the next one. A line ends at a bad value, at a hole, and when its source goes offline.
  const columns = (result) => {
    const points = pointsOf(result).map(([time, value, isGood]) => [time, isGood ? value : null]);
    const ends = [...result.holes, ...result.offline].map(([from]) => from);
    for (const time of [...ends, result.holds_until]) points.push([Math.max(time, result.since), END]);
    points.sort((a, b) => a[0] - b[0]);
    return columnsOf(points.flatMap(([time, value], index) => {
      if (value !== null && value !== END) return [[time, value]];
      const held = points[index - 1]?.[1] ?? null;
      return [[time, held === END ? null : held], [time, null]];
    }));
  };

  const columnsOf = (points) => {
    const times = [];
    for (const [time] of points) times.push(Math.max(time, (times.at(-1) ?? 0) + TIE_MS));
    return [times, points.map(([, value]) => value)];
  };

  const shade = (plot, results) => {
    const { ctx, bbox } = plot;
    const x = (time) => plot.valToPos(time, "x", true);
    const mark = 3 * devicePixelRatio;
    ctx.save();
    for (const result of results) {
      ctx.fillStyle = style("--track");
      for (const [from, to] of result.holes) ctx.fillRect(x(from), bbox.top, Math.max(x(to) - x(from), mark), bbox.height);
    }
    ctx.fillStyle = style("--bad");
    for (const result of results) {
      const points = pointsOf(result);
      points.forEach(([time, , isGood], index) => {
        const end = points[index + 1]?.[0] ?? result.holds_until;
        if (!isGood) ctx.fillRect(x(time), bbox.top + bbox.height - 2 * mark, Math.max(x(end) - x(time), mark), 2 * mark);
      });
    }
    ctx.restore();
  };

  // The value in force at the pointer: other tags have other times.
  const valueAt = (plot, _, series, index) => {
    let at = index ?? -1;
    while (at > 0 && plot.data[series][at] === undefined) at -= 1;
    return plot.data[series][at] ?? "-";
  };

  const axisStyle = () => ({ stroke: style("--soft"), grid: { stroke: style("--line"), width: 1 }, ticks: { show: false } });

  const timeLabel = (time, step) => {
    const date = new Date(time);
    const clock = date.toLocaleTimeString([], { timeStyle: step < 60000 ? "medium" : "short", hourCycle: "h23" });
    return `${clock}\n${date.toLocaleDateString([], { day: "numeric", month: "short" })}`;
  };

  const timeAxis = () => ({
    ...axisStyle(),
    space: 70,
    values: (plot, times, axis, space, step) => times.map((time) => timeLabel(time, step)),
  });

  // uPlot's own labels have three decimals, and a fixed width that cuts off leading digits.
  const valueLabel = (value) => {
    const isExtreme = value !== 0 && (Math.abs(value) >= 1e12 || Math.abs(value) < 1e-6);
    return value.toLocaleString([], { maximumSignificantDigits: 14, notation: isExtreme ? "scientific" : "standard" });
  };
  const widthOf = (labels) => 12 + CHARACTER_WIDTH * Math.max(3, ...labels.map((label) => label.length));

  // Tags with the same unit share a scale.
  const unitOf = (line) => line.result.last?.unit ?? "";
  const scaleOf = (unit) => `unit ${unit}`;

  const valueAxis = (unit, index) => {
    const axis = axisStyle();
    axis.grid.show = index === 0;
    return {
      ...axis,
      scale: scaleOf(unit),
      label: unit || undefined,
      side: index === 0 ? LEFT : RIGHT,
      values: (plot, values) => values.map(valueLabel),
      size: (plot, labels) => widthOf(labels ?? []),
    };
  };

  // Only real readings get a dot, and not the ends of a held value.
  const indexesOf = (points, times) => {
    if (points.length >= 100) return null;
    const own = new Set(points.map(([time]) => time));
    return [...times.keys()].filter((index) => own.has(times[index]));
  };

  const seriesOf = (line, index) => ({
    label: line.tag,
    scale: scaleOf(unitOf(line)),
    stroke: COLOURS[index],
    width: 1.5,
    paths: uPlot.paths.stepped({ align: 1 }),
    points: { show: line.result.points.length < 100, filter: (plot) => indexesOf(line.result.points, plot.data[0]) },
    value: valueAt,
  });

  const draw = (element, lines, since, until, onZoom) => {
    const results = lines.map((line) => line.result);
    const units = [...new Set(lines.map(unitOf))];
    const times = { value: (plot, time) => (time === null ? "-" : new Date(time).toLocaleString()) };
    const zoom = (plot) => {
      const { left, width } = plot.select;
      if (width > 3) onZoom(plot.posToVal(left, "x"), plot.posToVal(left + width, "x"));
    };
    const options = {
      width: element.clientWidth,
      height: HEIGHT,
      ms: 1,
      scales: { x: { range: [since, until] } },
      cursor: { drag: { setScale: false } },
      axes: [timeAxis(), ...units.slice(0, 2).map(valueAxis)],
      series: [times, ...lines.map(seriesOf)],
      hooks: { drawClear: [(plot) => shade(plot, results)], setSelect: [zoom] },
    };
    return new uPlot(options, uPlot.join([[[since, until]], ...results.map(columns)]), element);
  };

  return { COLOURS, HEIGHT, draw };
})();
