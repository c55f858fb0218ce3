#!/bin/sh
# Apache RocketMQ's script of this name runs a Java class. These are the classes that fixtures name.
set -eu
class=${1:-}
[ $# -eq 0 ] || shift
case $class in
org.apache.rocketmq.tools.command.MQAdminStartup)
	exec pocketmq mqadmin "$@"
	;;
org.apache.rocketmq.example.quickstart.Producer)
	exec pocketmq tools send TopicTest --tag TagA "$@"
	;;
org.apache.rocketmq.example.quickstart.Consumer)
	echo 'Consumer Started.'
	exec pocketmq tools consume TopicTest --group please_rename_unique_group_name_4 --follow "$@"
	;;
*)
	echo "tools.sh: there is no JVM to run '$class': use quickstart's Producer or Consumer, mqadmin, or see pocketmq help" >&2
	exit 2
	;;
esac
