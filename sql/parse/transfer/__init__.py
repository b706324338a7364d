"""The statements that move rows in and out: COPY, imports, backups and changefeeds."""
