"""Plots as SVG, by gnuplot."""

import subprocess

COLORS = ["#2a6fbb", "#d9822b", "#3d9970", "#b5432e", "#7d5ba6", "#777777"]


def plot(path, title, settings, data, drawn):
    """`data`: names and lines of gnuplot's data blocks; `drawn`: what follows `plot`."""
    blocks = "".join(f"${name} << EOD\n" + "\n".join(lines) + "\nEOD\n" for name, lines in data.items())
    script = f"""set terminal svg size 720,420 font 'sans-serif,13' background rgb 'white'
set output '{path}'
set title '{title}'
set grid lc rgb '#dddddd'
{settings}
{blocks}plot {drawn}
"""
    subprocess.run(["gnuplot"], input=script, text=True, check=True)


def plot_curves(path, title, settings, curves, key="top"):
    """`curves`: {name: [(nodes, value)]}."""
    data = {f"c{i}": [f"{x} {y}" for x, y in points] for i, points in enumerate(curves.values())}
    drawn = [f"$c{i} with linespoints lw 2 pt 7 ps 0.6 lc rgb '{COLORS[i]}' title '{name}'"
             for i, name in enumerate(curves)]
    plot(path, title, f"set logscale x\nset xlabel 'nodes'\nset key left {key}\n{settings}", data,
         ", ".join(drawn))
