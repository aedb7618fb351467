"""Settings that decide how an export reads messages."""

from tests.support.sparkplug.messages import nbirth

OUTPUT = '[[output]]\nname = "db"\ntype = "influxdb"\nurl = "http://127.0.0.1:1"\ndatabase = "p"\ntopics = ["#"]\n'
NODE = "/".join(nbirth()[0].split("/")[1:4:2])
BY_ARRIVAL = f'[[source]]\nname = "press"\nnode = "{NODE}"\nvalues = {{arrival_time = true}}\n'
