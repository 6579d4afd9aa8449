FROM restic/restic:0.18.1
# Use the same major version as the database.
RUN apk add --no-cache postgresql17-client
COPY backup.sh /
ENTRYPOINT ["sh", "/backup.sh"]
CMD ["backup"]
